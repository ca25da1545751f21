//! Known bugs in the repair of damaged files. Each switches one repair off.

family! {
    /// Known bug in the detection or the replacement of damaged data.
    #[non_exhaustive]
    RepairBug in "ops/runbooks/corruption.md" seen "kvraft at 5bed07a";

    401 DamagedSnapshotSent "damaged-snapshot-sent"
        "A node sends its snapshot without checking what it reads. The receiver rejects the file \
         after the whole transfer."
        rule "a node verifies each chunk before it sends it",
    402 SnapshotNeverChecked "snapshot-never-checked"
        "A running node never reads its snapshot. It finds damage only at its next start, when the \
         state in its memory is gone."
        rule "a running node keeps checking its snapshot",
    403 SnapshotNotRewritten "snapshot-not-rewritten"
        "A running node finds its snapshot damaged, and keeps it. A follower that needs the \
         snapshot waits until enough writes cause another one."
        rule "a running node replaces a damaged snapshot from its memory",
    404 LogNotReplayed "log-not-replayed"
        "A node without peers refuses to start from a damaged snapshot, although its log still has \
         every entry."
        rule "a node replays its log if that reaches back far enough",
    405 SnapshotNotFetched "snapshot-not-fetched"
        "A node refuses to start from a damaged snapshot, although its peers have the same state."
        rule "a node fetches a damaged snapshot from a peer",
    406 EntriesNotFetched "entries-not-fetched"
        "A node with a damaged snapshot waits for a peer's snapshot that reaches its log. The only \
         peer has an older one, and commits nothing without this node's vote."
        rule "a node fetches the entries between a peer's snapshot and its own log",
    407 RejectedSnapshotResent "rejected-snapshot-resent"
        "A leader sends a rejected snapshot again at once, even if it has a newer one. It cannot \
         compact its log meanwhile."
        rule "a transfer that starts over uses the newest snapshot, and waits longer each time",
    408 RepairNeedsMajority "repair-needs-majority"
        "A node removes a damaged entry only if a majority lacks it. In a cluster of two, that \
         majority would include the node itself."
        rule "an entry is uncommitted if the voters that may have it are no majority",
    409 UncommittedSuccessorKept "uncommitted-successor-kept"
        "A node restores a damaged entry only if a peer also has the entry after it. In a cluster \
         of two, that entry may exist nowhere else."
        rule "a node removes an entry that all other voters lack, to restore the one before",
    410 RejectedSnapshotRefetched "rejected-snapshot-refetched"
        "A node that repairs its log cannot store a peer's snapshot, and fetches it again at once."
        rule "a node waits longer after each snapshot that it rejects",
    411 SimplexSnapshotRefetched "simplex-snapshot-refetched"
        "A Simplex node that has fallen behind cannot store a snapshot, and fetches it again at \
         once."
        rule "a node waits longer after each snapshot that it rejects",
    412 LostEndIgnored "lost-end-ignored"
        "A node takes a log that has lost its end for a torn write. With its vote, a node that \
         lacks acknowledged writes becomes the leader, and removes them everywhere."
        rule "a node that has lost a part of its log does not vote until it has that part again"
        seen "kvraft at 73e5af1; NATS 2.12.1 (Jepsen, 2025)",
    413 RemovalCountsRecoveringVoter "removal-counts-recovering-voter"
        "The guard of a removal counts a voter that recovers from a lost end. It permits the \
         removal of a voter that the quorum needs, and nothing is committed any more."
        rule "a change of the members begins only if the voters that count can commit it"
        seen "kvraft at 794f372",
    414 LeaderCountsRecoveringVoter "leader-counts-recovering-voter"
        "A leader stays while its majority includes a voter that cannot finish its recovery. It \
         commits nothing, and keeps a working majority from electing another leader."
        rule "a leader steps down unless it hears a quorum of voters that count"
        seen "kvraft at 794f372",
    415 RepairDeletesLastCopy "repair-deletes-last-copy"
        "A damaged node deletes the entries behind the damage, although its peers have lost them \
         too."
        rule "a repair keeps what it gives up until the node has caught up"
        seen "kvraft at 794f372",
}
