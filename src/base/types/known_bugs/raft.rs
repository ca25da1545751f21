//! Known bugs of Raft, its log and its state machine. Files store these by their position.

family! {
    /// Known bug. Its [row](crate::known_bugs::Row) has its number in the project's list.
    #[derive(PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
    Bug in "paper" seen "other implementations";

    1 CommitOldTerm "figure-8"
        "A leader commits an entry of an earlier term because a majority has it. A server that \
         lacks the entry can still be elected if its last entry has a later term. It then removes \
         a write that clients were told is safe."
        rule "a leader commits by counting only entries of its own term"
        in "paper, §5.4.2 and figure 8"
        seen "the paper itself; many first implementations",
    2 SingleServerChange "single-server-change"
        "Members are changed one at a time and without a joint phase, before the leader has \
         committed anything in its term. Two leaders, each unaware of the other's change, find \
         majorities that do not overlap."
        rule "a leader changes the membership only after it has committed an entry of its own term"
        in "dissertation, §4.1, and its errata"
        seen "Raft's own dissertation (errata, 2015); copycat#23, braft#182",
    3 ReadBeforeNoop "read-before-noop"
        "A new leader serves reads before anything of its own term is committed. Its commit index \
         may lag behind writes that the previous leader acknowledged, so the read is stale."
        rule "a leader answers reads only once it has committed an entry of its own term"
        in "paper, §8; dissertation, §6.4"
        seen "etcd#7331, tikv",
    4 CommitPastMatch "commit-past-match"
        "A follower adopts the leader's commit index although its log is known to agree with the \
         leader's only up to an earlier entry. It applies entries of its own that were never \
         committed."
        rule "a follower commits no further than the last entry that it knows to equal the \
         leader's"
        in "paper, figure 2 (AppendEntries, rule 5)"
        seen "copycat#265, scylladb#9965",
    5 ShortAppendTruncates "short-append-truncates"
        "A follower truncates its log after the last entry of every AppendEntries. A short, \
         delayed request removes entries that the follower has acknowledged since, and that the \
         leader has counted."
        rule "a follower removes only a conflicting entry (same index, different term) and \
         everything after it"
        in "paper, §5.3 and figure 2 (AppendEntries, rule 3)"
        seen "hashicorp/raft PR#113",
    6 VoteBeforeDisk "vote-before-disk"
        "A vote is sent before it is on disk. The server crashes, forgets that it voted, and votes \
         for another candidate in the same term: two leaders."
        rule "term and vote are on disk before any response is sent"
        in "paper, figure 2 (persistent state) and §5.1"
        seen "hashicorp/raft#661",
    7 ForgottenTerm "forgotten-term"
        "Term and vote are kept in memory only. After a restart a server votes a second time in a \
         term, and terms that were used are used again."
        rule "the current term and the vote are persistent state"
        in "paper, figure 2 (persistent state)"
        seen "PySyncObj PR#202",
    8 StepDownClearsVote "step-down-clears-vote"
        "A candidate that hears of a leader of its own term becomes a follower, and forgets that \
         it voted for itself. It may vote again in the same term."
        rule "a vote is cleared only when the term grows"
        in "paper, figure 2 and §5.2"
        seen "CCF PR#8094",
    9 NoCheckQuorum "no-check-quorum"
        "A leader that no longer hears from a majority still believes that it leads. If it is cut \
         off in one direction, it prevents the election of another leader, or keeps its clients \
         waiting forever."
        rule "a leader that has not heard from a majority within an election timeout steps down"
        in "dissertation, §6.2"
        seen "etcd#8129; Cloudflare's outage of 2020",
    10 PreVoteRaisesTerm "pre-vote-raises-term"
        "A pre-vote raises terms like a real election. A server that comes back from a partition \
         deposes a working leader."
        rule "a pre-vote changes nobody's term"
        in "dissertation, §9.6"
        seen "etcd PR#8334, #8498",
    32 NoPreVote "no-pre-vote"
        "A server that hears no leader starts an election at once. If it is cut off from the \
         leader only, it cannot win, but keeps raising its term. As soon as its link heals, that \
         term deposes a healthy leader."
        rule "a server asks whether it could win before it raises its term"
        in "dissertation, §9.6"
        seen "etcd#9464",
    12 LeaseFromAnswer "lease-from-answer"
        "A leader's lease starts when the response to a heartbeat arrives, instead of when the \
         heartbeat was sent. While the response is delayed, followers may elect another leader, \
         but the old one still answers reads."
        rule "a lease starts when the acknowledged heartbeats were sent"
        in "dissertation, §6.4.1"
        seen "tikv#964 and others",
    13 SyncRetried "sync-retried"
        "A sync fails, is tried again, and succeeds. But the kernel has forgotten the pages that \
         it could not write: the second sync proves nothing, and acknowledged data is gone after a \
         crash."
        rule "a failed sync is final"
        in "design, section 5; fsyncgate, 2018"
        seen "PostgreSQL and others (fsyncgate); cockroach PR#37102",
    14 AckBeforeDisk "ack-before-disk"
        "Entries are acknowledged while they are on their way to the disk. If a majority loses \
         power, it loses entries that the leader has counted and confirmed to a client."
        rule "entries are acknowledged only once they are on disk"
        in "paper, figure 2 (persistent state); dissertation, §10.2.1"
        seen "etcd#14370, #14143",
    15 CorruptionCut "corruption-cut"
        "Damage in the middle of a log is mistaken for a torn tail, and the log is truncated \
         there. Committed entries disappear silently."
        rule "durable entries are never truncated as a torn tail"
        in "Alagappan et al., FAST'18"
        seen "FAST'18 found it in several systems; etcd#14098",
    16 SnapshotAheadOfState "snapshot-ahead-of-state"
        "A snapshot says that it covers one entry more than the state that it holds. A node that \
         starts from it never applies that entry."
        rule "a snapshot names the last entry that its state has applied"
        in "paper, §7 and figure 12"
        seen "etcd#13766, PR#14685",
    17 SnapshotKeepsSuffix "snapshot-keeps-suffix"
        "A follower installs a snapshot and keeps the entries after it, although its entry at the \
         snapshot's end has a different term. They were never the leader's."
        rule "the suffix stays only if the log has the snapshot's last entry"
        in "paper, figure 13 (InstallSnapshot, rules 6 and 7)"
        seen "hashicorp/raft PR#704",
    29 OldSnapshotInstalled "old-snapshot-installed"
        "A delayed snapshot arrives when its receiver is already ahead of it, and rolls the \
         receiver's state back."
        rule "a snapshot that covers only locally committed entries changes nothing"
        in "paper, §7"
        seen "camunda#6092",
    18 CompactionGap "compaction-gap"
        "Entries are removed from the log before the snapshot that covers them is durable. After a \
         crash there is a gap between the two."
        rule "the log is compacted only up to a durable snapshot"
        in "paper, §7; dissertation, §5.1"
        seen "redisraft#43, #44",
    19 LearnerRefusesVote "learner-refuses-vote"
        "A learner was promoted and does not know it yet. It refuses to vote, because it has no \
         vote as far as it knows, and the cluster that counts on it has no majority."
        rule "a server answers every vote request: its own configuration may be outdated"
        in "paper, §6; dissertation, §4.2.2"
        seen "raft-rs#57",
    20 WipedNodeReturns "wiped-node-returns"
        "A node lost its disk, and comes back under its old id with an empty log. It has forgotten \
         what it acknowledged and whom it voted for."
        rule "a node that lost its data comes back under a new id"
        in "paper, figure 2 (persistent state)"
        seen "redisraft#2, hashicorp/raft PR#477",
    21 TransferToLagging "transfer-to-lagging"
        "A leader transfers leadership to a server that lacks entries, and accepts proposals \
         meanwhile. The target cannot win, and the cluster is without a leader for longer than if \
         it had crashed."
        rule "the target has the whole log, and proposals wait, before the transfer"
        in "dissertation, §3.10"
        seen "redpanda#2606, hashicorp/raft PR#487",
    22 TruncationKeepsConfiguration "truncation-keeps-configuration"
        "A truncation removes two entries that changed the membership, and reverts only one. The \
         server counts majorities of a configuration that no log holds."
        rule "the active configuration is the newest in the log"
        in "paper, §6"
        seen "scylladb PR#30936",
    30 JointIgnoresOld "joint-ignores-old"
        "During a joint change, only the new configuration's majority is counted. The old one can \
         elect a leader of its own at the same time."
        rule "in a joint configuration, agreement needs separate majorities of both"
        in "paper, §6"
        seen "isolated bugs in many implementations",
    31 UnconfirmedReads "unconfirmed-reads"
        "A leader answers reads from what it has applied, without asking a majority whether it \
         still leads. If it is cut off or paused, it misses its successor and the writes that the \
         successor has acknowledged."
        rule "a leader answers a read only after a majority has confirmed, since the read arrived, \
         that it leads"
        in "paper, §8; dissertation, §6.4"
        seen "etcd and Consul before 2014 (Jepsen: etcd and Consul)",
    27 NoSessions "no-sessions"
        "A client gets no response and retries its write, which takes effect a second time."
        rule "the state machine remembers each session's last results"
        in "dissertation, §6.3"
        seen "every system without client sessions",
    28 DivergentApply "divergent-apply"
        "A command's effect depends on more than the state and the command. Replicas diverge \
         silently, because no quorum compares their states."
        rule "applying is deterministic"
        in "paper, §2"
        seen "etcd 3.5 (#13766) and others",
}
