//! Preconditions that etcd's guides name for a change of its minor version.
//!
//! Most failed upgrades come from old data, which a new or restored cluster does not have. So a
//! rehearsal can pass where production fails. It therefore names each precondition, and enforces
//! none: an operator may want to see what happens.

use std::fmt;

use kvraft_config::etcd::Version;
use kvraft_etcd_client::known_bugs::releases::Series;

/// First series that `etcdctl downgrade` can leave.
const FIRST_WITH_DOWNGRADE: (u32, u32) = (3, 6);

/// First 3.7 that skips the entries of the API v2 in its log, instead of panicking.
const FIRST_TO_SKIP_V2: Version = Version::new(3, 7, 4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// The change skips a minor version.
    OneMinorVersion { from: Version, to: Version },
    /// A member is older than the release that the new series needs.
    Patch { from: Version, to: Version, needed: Version },
    /// 3.5 has changed the log's entries about users.
    NoAuthentication,
    /// 3.6 refuses data of the API v2, and trusts other records of the members than 3.5.
    NoOldData,
    /// Early releases of 3.7 cannot replay the entries that 3.5 writes at each start.
    NoOldEntries { to: Version },
    /// A series refuses to start with flags that it has dropped.
    NoOldFlags { series: &'static str, flags: &'static str },
    /// A finished upgrade cannot be taken back with the old program alone.
    Backup { from: Version, to: Version },
    /// A change to an older series.
    Downgrade { from: Version, to: Version },
}

impl Precondition {
    /// Returns the preconditions of a member's change between these versions.
    pub fn of(from: Version, to: Version) -> Vec<Precondition> {
        let mut all = Vec::new();
        if from.series() == to.series() {
            return all;
        }
        if from.series().1.abs_diff(to.series().1) > 1 {
            all.push(Precondition::OneMinorVersion { from, to });
        }
        if to < from {
            all.push(Precondition::Downgrade { from, to });
            return all;
        }
        let needed = Series::of(to).and_then(|series| series.upgrades_from);
        if let Some(needed) = needed.filter(|needed| from < *needed) {
            all.push(Precondition::Patch { from, to, needed });
        }
        let reaches = |series| from.series() < series && series <= to.series();
        if reaches((3, 5)) {
            all.push(Precondition::NoAuthentication);
        }
        if reaches((3, 6)) {
            all.push(Precondition::NoOldData);
            all.push(Precondition::NoOldFlags { series: "3.6", flags: "--enable-v2" });
        }
        if reaches((3, 7)) {
            all.extend((to < FIRST_TO_SKIP_V2).then_some(Precondition::NoOldEntries { to }));
            all.push(Precondition::NoOldFlags { series: "3.7", flags: "--experimental-…" });
        }
        all.push(Precondition::Backup { from, to });
        all
    }

    /// True if the versions alone show that the change does not meet it.
    pub fn is_violated(self) -> bool {
        matches!(self, Precondition::OneMinorVersion { .. } | Precondition::Patch { .. })
    }

    /// True if it is the likely reason why a rehearsed member does not start.
    pub fn may_explain_a_crash(self) -> bool {
        self.is_violated()
            || matches!(self, Precondition::NoOldEntries { .. } | Precondition::Downgrade { .. })
    }
}

impl fmt::Display for Precondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Precondition::OneMinorVersion { from, to } => {
                write!(f, "etcd supports no upgrade that skips a minor version: {from} to {to}")
            }
            Precondition::Patch { from, to, needed } => write!(
                f,
                "etcd supports an upgrade to {} only from {needed} or later, not from {from}: in \
                 production, first bring every member to that patch",
                series(to)
            ),
            Precondition::NoAuthentication => {
                f.write_str("etcd supports no rolling upgrade to 3.5 while authentication is on")
            }
            Precondition::NoOldData => f.write_str(
                "a rehearsal lacks the v2 data and the old records of members that can stop 3.6: \
                 in production, first run `etcdutl check v2store` of 3.5 on each member's data",
            ),
            Precondition::NoOldEntries { to } => write!(
                f,
                "etcd {to} panics on the v2 entries that 3.5 has left in a log: use \
                 {FIRST_TO_SKIP_V2} or later, or first restart 3.6 with --snapshot-count=1, so \
                 that a snapshot covers them"
            ),
            Precondition::NoOldFlags { series, flags } => {
                write!(f, "etcd {series} does not start with {flags}: check your production flags")
            }
            Precondition::Backup { from, to } => write!(
                f,
                "in production, first save a snapshot: once all members run {}, the way back is {}",
                series(to),
                way_back(to, from)
            ),
            Precondition::Downgrade { from, to } => write!(
                f,
                "a member can return to {} only while another still runs it; after that, the way \
                 back is {}",
                series(to),
                way_back(from, to)
            ),
        }
    }
}

fn series(version: Version) -> String {
    let (major, minor) = version.series();
    format!("{major}.{minor}")
}

fn way_back(newer: Version, older: Version) -> String {
    let is_previous = older.series().1 + 1 == newer.series().1;
    if is_previous && newer.series() >= FIRST_WITH_DOWNGRADE {
        let older = series(older);
        format!(
            "a restore, or `etcdctl downgrade enable {older}`, and the old program once `etcdctl \
             endpoint status` shows the storage version {older} for every member"
        )
    } else {
        "a restore".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the violated preconditions and the others, as text.
    fn texts(from: &str, to: &str) -> [String; 2] {
        let all = Precondition::of(Version::parse(from).unwrap(), Version::parse(to).unwrap());
        [true, false].map(|violated| {
            let chosen = all.iter().filter(|it| it.is_violated() == violated);
            chosen.map(ToString::to_string).collect::<Vec<_>>().join("\n")
        })
    }

    #[test]
    fn a_patch_release_has_no_precondition() {
        assert_eq!(texts("3.5.30", "3.5.36"), ["", ""]);
        assert_eq!(texts("3.5.36", "3.5.30"), ["", ""]);
    }

    #[test]
    fn a_new_series_needs_a_late_patch_of_the_previous_one() {
        assert!(texts("3.5.31", "3.6.17")[0].contains("only from 3.5.32"));
        assert!(texts("3.6.10", "3.7.0")[0].contains("only from 3.6.11"));
        assert!(texts("3.4.45", "3.6.17")[0].contains("skips a minor version"));
        assert_eq!(texts("3.5.32", "3.6.17")[0], "");
        assert_eq!(texts("3.4.23", "3.5.30")[0], "");
    }

    #[test]
    fn each_series_names_its_own_risks_and_its_way_back() {
        let [_, to_3_5] = texts("3.4.23", "3.5.30");
        assert!(to_3_5.contains("authentication") && !to_3_5.contains("downgrade"), "{to_3_5}");
        let [_, to_3_6] = texts("3.5.32", "3.6.17");
        assert!(to_3_6.contains("v2store") && to_3_6.contains("downgrade enable 3.5"), "{to_3_6}");
        let [_, back] = texts("3.7.4", "3.6.17");
        assert!(back.contains("downgrade enable 3.6") && !back.contains("v2store"), "{back}");
    }

    #[test]
    fn only_early_releases_of_3_7_need_a_snapshot_first() {
        assert!(texts("3.6.17", "3.7.3")[1].contains("--snapshot-count=1"));
        assert!(!texts("3.6.17", "3.7.4")[1].contains("--snapshot-count=1"));
    }
}
