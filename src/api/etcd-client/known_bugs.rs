//! Bugs with which versions of etcd break their guarantees.
//!
//! The list has the released bugs in the track record of etcd's robustness tests
//! (`tests/robustness/README.md`), those that kvctl reproduces, and a selection from etcd's change
//! logs: damaged data, wrong answers, and failed recoveries or upgrades. [`releases::SCOPE`] gives
//! its date. `docs/etcd-versions.md` has the same list.

pub mod releases;

pub use kvraft_config::etcd::Version;

const fn v3(minor: u32, patch: u32) -> Version {
    Version::new(3, minor, patch)
}

/// Oldest version that the list covers. Older ones count as this one.
const OLDEST: Version = v3(4, 0);

/// Bug of etcd.
#[derive(Debug, PartialEq, Eq)]
pub struct KnownBug {
    pub name: &'static str,
    /// Number of its report in etcd-io/etcd, if it has one.
    pub issue: Option<u32>,
    pub summary: &'static str,
    /// First version with the bug, and then that of each later series that began without it, or
    /// that lacks the fix of an earlier series.
    since: &'static [Version],
    /// First fixed version of each series, in ascending order. A later series has the fix too,
    /// unless `since` names it.
    pub fixed_in: &'static [Version],
}

impl KnownBug {
    pub fn affects(&self, version: Version) -> bool {
        let version = version.max(OLDEST);
        let since = self.since.iter().rfind(|since| since.series() <= version.series());
        let Some(since) = since.filter(|since| **since <= version) else { return false };
        let later_fixes = &self.fixed_in[self.fixed_in.partition_point(|fix| fix < since)..];
        !has_fix(version, later_fixes)
    }

    /// Describes etcd's report and the fixed versions.
    pub fn reference(&self) -> String {
        let versions: Vec<_> = self.fixed_in.iter().map(Version::to_string).collect();
        match self.issue {
            Some(issue) if versions.is_empty() => format!("etcd-io/etcd#{issue}, no fix known"),
            Some(issue) => format!("etcd-io/etcd#{issue}, fixed in {}", versions.join(", ")),
            None => "not reported to etcd, no fix known".to_owned(),
        }
    }
}

/// True if `version` follows the fix of its series, or the last one of all.
fn has_fix(version: Version, fixed_in: &[Version]) -> bool {
    let is_newer_series = fixed_in.last().is_some_and(|last| *last <= version);
    is_newer_series
        || fixed_in.iter().any(|fix| fix.series() == version.series() && *fix <= version)
}

/// Returns the bugs with which a defragmentation can damage a member of this version.
pub fn defragmentation_bugs(version: Version) -> Vec<&'static KnownBug> {
    [&CRASH_IN_DEFRAG, &SNAPSHOT_IN_DEFRAG].into_iter().filter(|bug| bug.affects(version)).collect()
}

pub const FAILED_TRANSACTION: KnownBug = KnownBug {
    name: "failed-transaction",
    issue: Some(18667),
    summary: "A transaction that fails on a compacted revision takes effect on the other members.",
    since: &[OLDEST],
    fixed_in: &[v3(7, 0)],
};

pub const STALLED_LESSOR: KnownBug = KnownBug {
    name: "stalled-lessor",
    issue: Some(15247),
    summary: "A leader whose syncs stall revokes leases that were renewed.",
    since: &[OLDEST],
    fixed_in: &[v3(4, 31), v3(5, 13), v3(6, 0)],
};

pub const PAUSED_LESSOR: KnownBug = KnownBug {
    name: "paused-lessor",
    issue: None,
    summary: "A leader that was paused revokes leases that were renewed.",
    since: &[OLDEST],
    fixed_in: &[],
};

pub const REPEATED_EVENTS: KnownBug = KnownBug {
    name: "repeated-events",
    issue: Some(15271),
    summary: "A watch repeats events after its member installs a snapshot.",
    since: &[OLDEST],
    fixed_in: &[v3(4, 25), v3(5, 8), v3(6, 0)],
};

/// The first report is 18089. Its fix left the case that this report describes.
pub const COMPACTED_DELETE: KnownBug = KnownBug {
    name: "compacted-delete",
    issue: Some(19179),
    summary: "A watch from the revision of a compaction misses a delete.",
    since: &[OLDEST],
    fixed_in: &[v3(4, 36), v3(5, 18), v3(6, 0)],
};

pub const EARLY_PROGRESS: KnownBug = KnownBug {
    name: "early-progress",
    issue: Some(15220),
    summary: "A progress notification precedes the events that it covers.",
    since: &[OLDEST],
    fixed_in: &[v3(4, 25), v3(5, 8), v3(6, 0)],
};

pub const FUTURE_WATCH: KnownBug = KnownBug {
    name: "future-watch",
    issue: Some(20221),
    summary: "A watch from a future revision receives earlier events or notifications.",
    since: &[OLDEST],
    fixed_in: &[v3(4, 38), v3(5, 22), v3(6, 2)],
};

pub const STARVED_WATCH: KnownBug = KnownBug {
    name: "starved-watch",
    issue: Some(17529),
    summary: "A slow watch can lose events at a compaction without an error.",
    since: &[OLDEST],
    fixed_in: &[v3(4, 31), v3(5, 13)],
};

pub const EXPIRED_LOCK: KnownBug = KnownBug {
    name: "expired-lock",
    issue: Some(11456),
    summary: "A client receives a lock although its lease expired while it waited.",
    since: &[OLDEST],
    fixed_in: &[v3(5, 0)],
};

const CRASH_IN_DEFRAG: KnownBug = KnownBug {
    name: "crash-in-defrag",
    issue: Some(14685),
    summary: "A crash during a defragmentation can leave a member at another revision.",
    since: &[v3(5, 0)],
    fixed_in: &[v3(5, 6)],
};

const SNAPSHOT_IN_DEFRAG: KnownBug = KnownBug {
    name: "snapshot-in-defrag",
    issue: Some(20271),
    summary: "A snapshot that arrives during a defragmentation can damage the database.",
    since: &[OLDEST],
    fixed_in: &[v3(4, 38), v3(5, 23), v3(6, 5)],
};

pub const ALL: [&KnownBug; 26] = [
    &FAILED_TRANSACTION,
    &STALLED_LESSOR,
    &PAUSED_LESSOR,
    &REPEATED_EVENTS,
    &COMPACTED_DELETE,
    &EARLY_PROGRESS,
    &FUTURE_WATCH,
    &STARVED_WATCH,
    &EXPIRED_LOCK,
    &KnownBug {
        name: "crash-under-load",
        issue: Some(13766),
        summary: "A member that is killed under load can miss committed writes for good.",
        since: &[v3(5, 0)],
        fixed_in: &[v3(5, 3)],
    },
    &KnownBug {
        name: "single-member-loss",
        issue: Some(14370),
        summary: "A cluster of one member can lose an acknowledged write in a crash.",
        since: &[OLDEST],
        fixed_in: &[v3(4, 21), v3(5, 5)],
    },
    &KnownBug {
        name: "auth-after-snapshot",
        issue: Some(14571),
        summary: "With authentication, a member that recovers from a snapshot can diverge.",
        since: &[OLDEST],
        fixed_in: &[v3(4, 22), v3(5, 6)],
    },
    &CRASH_IN_DEFRAG,
    &SNAPSHOT_IN_DEFRAG,
    &KnownBug {
        name: "crash-in-compaction",
        issue: Some(17780),
        summary: "A crash during a compaction can lower the revision.",
        since: &[OLDEST],
        fixed_in: &[v3(4, 32), v3(5, 14)],
    },
    &KnownBug {
        name: "paused-read",
        issue: Some(20418),
        summary: "A linearizable read can be stale after a member was paused.",
        since: &[OLDEST],
        fixed_in: &[v3(4, 42), v3(5, 28), v3(6, 9)],
    },
    &KnownBug {
        name: "double-snapshot",
        issue: Some(18055),
        summary: "A member that receives two snapshots in a short time can panic.",
        since: &[OLDEST],
        fixed_in: &[],
    },
    &KnownBug {
        name: "partial-transaction",
        issue: Some(18799),
        summary: "A member can apply only a part of a transaction.",
        since: &[v3(5, 0)],
        fixed_in: &[v3(5, 17)],
    },
    &KnownBug {
        name: "revoked-renewal",
        issue: Some(20615),
        summary: "The renewal of a revoked lease can succeed.",
        since: &[OLDEST],
        fixed_in: &[v3(4, 38), v3(5, 23), v3(6, 5)],
    },
    &KnownBug {
        name: "removed-leader-read",
        issue: Some(22652),
        summary: "A leader that has removed itself can serve a stale read.",
        since: &[v3(5, 0), v3(6, 0)],
        fixed_in: &[v3(5, 36)],
    },
    &KnownBug {
        name: "demoted-voter",
        issue: Some(19557),
        summary: "A promoted learner is a learner again after the upgrade to 3.6.",
        since: &[v3(5, 0)],
        fixed_in: &[v3(5, 24)],
    },
    &KnownBug {
        name: "returning-members",
        issue: Some(20995),
        summary: "Removed members return after the upgrade to 3.6.",
        since: &[v3(5, 0)],
        fixed_in: &[v3(5, 26)],
    },
    &KnownBug {
        name: "forced-keeps-members",
        issue: Some(20055),
        summary: "A forced new cluster can keep other members.",
        since: &[v3(5, 0)],
        fixed_in: &[v3(5, 22), v3(6, 1)],
    },
    &KnownBug {
        name: "forced-keeps-learners",
        issue: Some(20896),
        summary: "A forced new cluster can keep learners.",
        since: &[v3(5, 0)],
        fixed_in: &[v3(5, 25), v3(6, 6)],
    },
    &KnownBug {
        name: "forced-past-log",
        issue: Some(22688),
        summary: "A forced new cluster ruins a member whose database is ahead of its log.",
        since: &[v3(5, 22), v3(6, 1)],
        fixed_in: &[v3(5, 36), v3(6, 17), v3(7, 4)],
    },
    &KnownBug {
        name: "recreated-key",
        issue: Some(22376),
        summary: "A compaction loses a key that its revision has deleted and put again.",
        since: &[v3(4, 34), v3(5, 16)],
        fixed_in: &[],
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fix_covers_the_rest_of_its_series_and_the_series_after_the_last_fix() {
        let affected = |name: &str| {
            let bug = ALL.into_iter().find(|bug| bug.name == name).unwrap();
            let versions = "3.3.27 3.4.37 3.4.38 3.5.2 3.5.22 3.6.0-rc.1 3.6.2 3.7.0 4.0.0";
            let has_it = |text: &&str| bug.affects(Version::parse(text).unwrap());
            versions.split(' ').filter(has_it).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(affected("future-watch"), "3.3.27 3.4.37 3.5.2 3.6.0-rc.1");
        assert_eq!(affected("crash-under-load"), "3.5.2");
        assert!(affected("failed-transaction").ends_with(" 3.6.2"));
        assert!(affected("paused-lessor").ends_with(" 4.0.0"));
        assert_eq!(affected("forced-past-log"), "3.5.22 3.6.2 3.7.0");
        assert!(affected("removed-leader-read").ends_with(" 3.6.2 3.7.0 4.0.0"));
    }

    #[test]
    fn a_defragmentation_is_risky_until_both_of_its_bugs_are_fixed() {
        let issues =
            |version| Vec::from_iter(defragmentation_bugs(version).iter().flat_map(|it| it.issue));
        assert_eq!(issues(v3(5, 5)), [14685, 20271]);
        assert_eq!(issues(v3(4, 23)), [20271]);
        assert_eq!(issues(v3(5, 23)), [0; 0]);
    }
}
