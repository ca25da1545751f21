//! Known bugs of watches and leases. The log is right, but the clients get wrong answers.

use super::BugDescription;

/// Known bug of watches or leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StoreBug {
    EventLostAtCompaction,
    ProgressBeforeEvents,
    WatchSkipsSnapshot,
    OldLeaderRevokesLease,
}

impl StoreBug {
    pub const ALL: &'static [StoreBug] = &[
        StoreBug::EventLostAtCompaction,
        StoreBug::ProgressBeforeEvents,
        StoreBug::WatchSkipsSnapshot,
        StoreBug::OldLeaderRevokesLease,
    ];

    /// Returns its name on the command line.
    pub fn slug(self) -> &'static str {
        match self {
            StoreBug::EventLostAtCompaction => "event-lost-at-compaction",
            StoreBug::ProgressBeforeEvents => "progress-before-events",
            StoreBug::WatchSkipsSnapshot => "watch-skips-snapshot",
            StoreBug::OldLeaderRevokesLease => "old-leader-revokes-lease",
        }
    }

    pub fn describe(self) -> BugDescription {
        let (what, rule, seen) = match self {
            StoreBug::EventLostAtCompaction => (
                "A compaction discards a deletion at its own revision, because no read needs it. A \
                 watch may still start at that revision, and never learns that the key is gone.",
                "a watch from the compacted revision receives all events of that revision",
                "etcd (etcd-io/etcd#18089)",
            ),
            StoreBug::ProgressBeforeEvents => (
                "A node answers a request for progress at once, although a watch is still catching \
                 up. A client that resumes from that revision misses the events before it.",
                "a progress notification follows all events up to its revision",
                "etcd (etcd-io/etcd#15220)",
            ),
            StoreBug::WatchSkipsSnapshot => (
                "A node that was cut off installs a snapshot, and its watches continue after it. \
                 Their clients get neither the changes in between nor an error.",
                "a watch delivers every change, or is canceled",
                "etcd (etcd-io/etcd#8411)",
            ),
            StoreBug::OldLeaderRevokesLease => (
                "A deposed leader keeps the deadlines of its leases, and asks the new leader to \
                 revoke them. It does not know which keep-alives the new leader has accepted.",
                "only a confirmed leader ends a lease",
                "etcd (etcd-io/etcd#15247)",
            ),
        };
        BugDescription { what, rule, section: "schema/etcd/README.md", seen }
    }
}
