//! Bugs with which versions of etcd break their guarantees.
//!
//! The list has the released bugs in the track record of etcd's robustness tests
//! (`tests/robustness/README.md`), and those that kvctl reproduces. The fixed versions are those of
//! etcd's change logs. `docs/etcd-versions.md` has the same list.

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
    since: Version,
    /// First fixed version of each series, in ascending order. Later series never had the bug.
    pub fixed_in: &'static [Version],
}

impl KnownBug {
    pub fn affects(&self, version: Version) -> bool {
        let version = version.max(OLDEST);
        let is_newer_series = self.fixed_in.last().is_some_and(|last| *last <= version);
        let is_patched = self.fix_in_series_of(version).is_some_and(|fix| fix <= version);
        version >= self.since && !is_newer_series && !is_patched
    }

    /// Returns the patch release that fixes the bug in the series of `version`.
    pub fn fix_in_series_of(&self, version: Version) -> Option<Version> {
        let series = version.max(OLDEST).series();
        self.fixed_in.iter().copied().find(|fix| fix.series() == series)
    }

    /// Describes etcd's report and the fixed versions.
    pub fn reference(&self) -> String {
        let versions: Vec<_> = self.fixed_in.iter().map(Version::to_string).collect();
        match self.issue {
            Some(issue) => format!("etcd-io/etcd#{issue}, fixed in {}", versions.join(", ")),
            None => "not reported to etcd, no fix known".to_owned(),
        }
    }
}

pub const FAILED_TRANSACTION: KnownBug = KnownBug {
    name: "failed-transaction",
    issue: Some(18667),
    summary: "A transaction that fails on a compacted revision takes effect on the other members.",
    since: OLDEST,
    fixed_in: &[v3(7, 0)],
};

pub const STALLED_LESSOR: KnownBug = KnownBug {
    name: "stalled-lessor",
    issue: Some(15247),
    summary: "A leader whose syncs stall revokes leases that were renewed.",
    since: OLDEST,
    fixed_in: &[v3(4, 31), v3(5, 13), v3(6, 0)],
};

pub const PAUSED_LESSOR: KnownBug = KnownBug {
    name: "paused-lessor",
    issue: None,
    summary: "A leader that was paused revokes leases that were renewed.",
    since: OLDEST,
    fixed_in: &[],
};

pub const REPEATED_EVENTS: KnownBug = KnownBug {
    name: "repeated-events",
    issue: Some(15271),
    summary: "A watch repeats events after its member installs a snapshot.",
    since: OLDEST,
    fixed_in: &[v3(4, 25), v3(5, 8), v3(6, 0)],
};

/// The first report is 18089. Its fix left the case that this report describes.
pub const COMPACTED_DELETE: KnownBug = KnownBug {
    name: "compacted-delete",
    issue: Some(19179),
    summary: "A watch from the revision of a compaction misses a delete.",
    since: OLDEST,
    fixed_in: &[v3(4, 36), v3(5, 18), v3(6, 0)],
};

pub const EARLY_PROGRESS: KnownBug = KnownBug {
    name: "early-progress",
    issue: Some(15220),
    summary: "A progress notification precedes the events that it covers.",
    since: OLDEST,
    fixed_in: &[v3(4, 25), v3(5, 8), v3(6, 0)],
};

pub const FUTURE_WATCH: KnownBug = KnownBug {
    name: "future-watch",
    issue: Some(20221),
    summary: "A watch from a future revision receives earlier events or notifications.",
    since: OLDEST,
    fixed_in: &[v3(4, 38), v3(5, 22), v3(6, 2)],
};

pub const ALL: [&KnownBug; 14] = [
    &FAILED_TRANSACTION,
    &STALLED_LESSOR,
    &PAUSED_LESSOR,
    &REPEATED_EVENTS,
    &COMPACTED_DELETE,
    &EARLY_PROGRESS,
    &FUTURE_WATCH,
    &KnownBug {
        name: "crash-under-load",
        issue: Some(13766),
        summary: "A member that is killed under load can miss committed writes for good.",
        since: v3(5, 0),
        fixed_in: &[v3(5, 3)],
    },
    &KnownBug {
        name: "single-member-loss",
        issue: Some(14370),
        summary: "A cluster of one member can lose an acknowledged write in a crash.",
        since: OLDEST,
        fixed_in: &[v3(4, 21), v3(5, 5)],
    },
    &KnownBug {
        name: "auth-after-snapshot",
        issue: Some(14571),
        summary: "With authentication, a member that recovers from a snapshot can diverge.",
        since: OLDEST,
        fixed_in: &[v3(4, 22), v3(5, 6)],
    },
    &KnownBug {
        name: "crash-in-defrag",
        issue: Some(14685),
        summary: "A crash during a defragmentation can leave a member at another revision.",
        since: v3(5, 0),
        fixed_in: &[v3(5, 6)],
    },
    &KnownBug {
        name: "starved-watch",
        issue: Some(17529),
        summary: "A slow watch can lose events at a compaction without an error.",
        since: OLDEST,
        fixed_in: &[v3(4, 31), v3(5, 13)],
    },
    &KnownBug {
        name: "crash-in-compaction",
        issue: Some(17780),
        summary: "A crash during a compaction can lower the revision.",
        since: OLDEST,
        fixed_in: &[v3(4, 32), v3(5, 14)],
    },
    &KnownBug {
        name: "paused-read",
        issue: Some(20418),
        summary: "A linearizable read can be stale after a member was paused.",
        since: OLDEST,
        fixed_in: &[v3(4, 42), v3(5, 28), v3(6, 9)],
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
    }
}
