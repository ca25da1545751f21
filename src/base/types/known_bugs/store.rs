//! Known bugs of watches and leases. The log is right, but the clients get wrong answers.

family! {
    /// Known bug of watches or leases.
    #[non_exhaustive]
    StoreBug in "schema/etcd/README.md" seen "etcd";

    601 EventLostAtCompaction "event-lost-at-compaction"
        "A compaction discards a deletion at its own revision, because no read needs it. A watch \
         may still start at that revision, and never learns that the key is gone."
        rule "a watch from the compacted revision receives all events of that revision"
        seen "etcd (etcd-io/etcd#18089)",
    602 ProgressBeforeEvents "progress-before-events"
        "A node answers a request for progress at once, although a watch is still catching up. A \
         client that resumes from that revision misses the events before it."
        rule "a progress notification follows all events up to its revision"
        seen "etcd (etcd-io/etcd#15220)",
    603 WatchSkipsSnapshot "watch-skips-snapshot"
        "A node that was cut off installs a snapshot, and its watches continue after it. Their \
         clients get neither the changes in between nor an error."
        rule "a watch delivers every change, or is canceled"
        seen "etcd (etcd-io/etcd#8411)",
    604 OldLeaderRevokesLease "old-leader-revokes-lease"
        "A deposed leader keeps the deadlines of its leases, and asks the new leader to revoke \
         them. It does not know which keep-alives the new leader has accepted."
        rule "only a confirmed leader ends a lease"
        seen "etcd (etcd-io/etcd#15247)",
}
