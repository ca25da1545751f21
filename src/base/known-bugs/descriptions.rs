//! Descriptions of the known bugs.

use super::Bug;

/// Description of a known bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BugDescription {
    /// The bug, and the harm that it causes.
    pub what: &'static str,
    /// Rule that it violates.
    pub rule: &'static str,
    /// Source of the rule.
    pub section: &'static str,
    /// Systems that had the bug.
    pub seen: &'static str,
}

/// Returns the description of `bug`.
pub fn describe(bug: Bug) -> BugDescription {
    let (what, rule, section, seen) = match bug {
        Bug::CommitOldTerm => (
            "A leader commits an entry of an earlier term because a majority has it. A server that \
             lacks the entry can still be elected if its last entry has a later term. It then \
             removes a write that clients were told is safe.",
            "a leader commits by counting only entries of its own term",
            "paper, §5.4.2 and figure 8",
            "the paper itself; many first implementations",
        ),
        Bug::SingleServerChange => (
            "Members are changed one at a time and without a joint phase, before the leader has \
             committed anything in its term. Two leaders, each unaware of the other's change, find \
             majorities that do not overlap.",
            "a leader changes the membership only after it has committed an entry of its own term",
            "dissertation, §4.1, and its errata",
            "Raft's own dissertation (errata, 2015); copycat#23, braft#182",
        ),
        Bug::ReadBeforeNoop => (
            "A new leader serves reads before anything of its own term is committed. Its commit \
             index may lag behind writes that the previous leader acknowledged, so the read is \
             stale.",
            "a leader answers reads only once it has committed an entry of its own term",
            "paper, §8; dissertation, §6.4",
            "etcd#7331, tikv",
        ),
        Bug::UnconfirmedReads => (
            "A leader answers reads from what it has applied, without asking a majority whether it \
             still leads. If it is cut off or paused, it misses its successor and the writes that \
             the successor has acknowledged.",
            "a leader answers a read only after a majority has confirmed, since the read arrived, \
             that it leads",
            "paper, §8; dissertation, §6.4",
            "etcd and Consul before 2014 (Jepsen: etcd and Consul)",
        ),
        Bug::CommitPastMatch => (
            "A follower adopts the leader's commit index although its log is known to agree with \
             the leader's only up to an earlier entry. It applies entries of its own that were \
             never committed.",
            "a follower commits no further than the last entry that it knows to equal the leader's",
            "paper, figure 2 (AppendEntries, rule 5)",
            "copycat#265, scylladb#9965",
        ),
        Bug::ShortAppendTruncates => (
            "A follower truncates its log after the last entry of every AppendEntries. A short, \
             delayed request removes entries that the follower has acknowledged since, and that \
             the leader has counted.",
            "a follower removes only a conflicting entry (same index, different term) and \
             everything after it",
            "paper, §5.3 and figure 2 (AppendEntries, rule 3)",
            "hashicorp/raft PR#113",
        ),
        Bug::VoteBeforeDisk => (
            "A vote is sent before it is on disk. The server crashes, forgets that it voted, and \
             votes for another candidate in the same term: two leaders.",
            "term and vote are on disk before any response is sent",
            "paper, figure 2 (persistent state) and §5.1",
            "hashicorp/raft#661",
        ),
        Bug::ForgottenTerm => (
            "Term and vote are kept in memory only. After a restart a server votes a second time \
             in a term, and terms that were used are used again.",
            "the current term and the vote are persistent state",
            "paper, figure 2 (persistent state)",
            "PySyncObj PR#202",
        ),
        Bug::StepDownClearsVote => (
            "A candidate that hears of a leader of its own term becomes a follower, and forgets \
             that it voted for itself. It may vote again in the same term.",
            "a vote is cleared only when the term grows",
            "paper, figure 2 and §5.2",
            "CCF PR#8094",
        ),
        Bug::NoCheckQuorum => (
            "A leader that no longer hears from a majority still believes that it leads. If it is \
             cut off in one direction, it prevents the election of another leader, or keeps its \
             clients waiting forever.",
            "a leader that has not heard from a majority within an election timeout steps down",
            "dissertation, §6.2",
            "etcd#8129; Cloudflare's outage of 2020",
        ),
        Bug::PreVoteRaisesTerm => (
            "A pre-vote raises terms like a real election. A server that comes back from a \
             partition deposes a working leader.",
            "a pre-vote changes nobody's term",
            "dissertation, §9.6",
            "etcd PR#8334, #8498",
        ),
        Bug::NoPreVote => (
            "A server that hears no leader starts an election at once. If it is cut off from the \
             leader only, it cannot win, but keeps raising its term. As soon as its link heals, \
             that term deposes a healthy leader.",
            "a server asks whether it could win before it raises its term",
            "dissertation, §9.6",
            "etcd#9464",
        ),
        Bug::LeaseFromAnswer => (
            "A leader's lease starts when the response to a heartbeat arrives, instead of when the \
             heartbeat was sent. While the response is delayed, followers may elect another \
             leader, but the old one still answers reads.",
            "a lease starts when the acknowledged heartbeats were sent",
            "dissertation, §6.4.1",
            "tikv#964 and others",
        ),
        Bug::SyncRetried => (
            "A sync fails, is tried again, and succeeds. But the kernel has forgotten the pages \
             that it could not write: the second sync proves nothing, and acknowledged data is \
             gone after a crash.",
            "a failed sync is final",
            "design, section 5; fsyncgate, 2018",
            "PostgreSQL and others (fsyncgate); cockroach PR#37102",
        ),
        Bug::AckBeforeDisk => (
            "Entries are acknowledged while they are on their way to the disk. If a majority loses \
             power, it loses entries that the leader has counted and confirmed to a client.",
            "entries are acknowledged only once they are on disk",
            "paper, figure 2 (persistent state); dissertation, §10.2.1",
            "etcd#14370, #14143",
        ),
        Bug::CorruptionCut => (
            "Damage in the middle of a log is mistaken for a torn tail, and the log is truncated \
             there. Committed entries disappear silently.",
            "durable entries are never truncated as a torn tail",
            "Alagappan et al., FAST'18",
            "FAST'18 found it in several systems; etcd#14098",
        ),
        Bug::SnapshotAheadOfState => (
            "A snapshot says that it covers one entry more than the state that it holds. A node \
             that starts from it never applies that entry.",
            "a snapshot names the last entry that its state has applied",
            "paper, §7 and figure 12",
            "etcd#13766, PR#14685",
        ),
        Bug::SnapshotKeepsSuffix => (
            "A follower installs a snapshot and keeps the entries after it, although its entry at \
             the snapshot's end has a different term. They were never the leader's.",
            "the suffix stays only if the log has the snapshot's last entry",
            "paper, figure 13 (InstallSnapshot, rules 6 and 7)",
            "hashicorp/raft PR#704",
        ),
        Bug::OldSnapshotInstalled => (
            "A delayed snapshot arrives when its receiver is already ahead of it, and rolls the \
             receiver's state back.",
            "a snapshot that covers only locally committed entries changes nothing",
            "paper, §7",
            "camunda#6092",
        ),
        Bug::CompactionGap => (
            "Entries are removed from the log before the snapshot that covers them is durable. \
             After a crash there is a gap between the two.",
            "the log is compacted only up to a durable snapshot",
            "paper, §7; dissertation, §5.1",
            "redisraft#43, #44",
        ),
        Bug::LearnerRefusesVote => (
            "A learner was promoted and does not know it yet. It refuses to vote, because it has \
             no vote as far as it knows, and the cluster that counts on it has no majority.",
            "a server answers every vote request: its own configuration may be outdated",
            "paper, §6; dissertation, §4.2.2",
            "raft-rs#57",
        ),
        Bug::WipedNodeReturns => (
            "A node lost its disk, and comes back under its old id with an empty log. It has \
             forgotten what it acknowledged and whom it voted for.",
            "a node that lost its data comes back under a new id",
            "paper, figure 2 (persistent state)",
            "redisraft#2, hashicorp/raft PR#477",
        ),
        Bug::TransferToLagging => (
            "A leader transfers leadership to a server that lacks entries, and accepts proposals \
             meanwhile. The target cannot win, and the cluster is without a leader for longer than \
             if it had crashed.",
            "the target has the whole log, and proposals wait, before the transfer",
            "dissertation, §3.10",
            "redpanda#2606, hashicorp/raft PR#487",
        ),
        Bug::TruncationKeepsConfiguration => (
            "A truncation removes two entries that changed the membership, and reverts only one. \
             The server counts majorities of a configuration that no log holds.",
            "the active configuration is the newest in the log",
            "paper, §6",
            "scylladb PR#30936",
        ),
        Bug::JointIgnoresOld => (
            "During a joint change, only the new configuration's majority is counted. The old one \
             can elect a leader of its own at the same time.",
            "in a joint configuration, agreement needs separate majorities of both",
            "paper, §6",
            "isolated bugs in many implementations",
        ),
        Bug::NoSessions => (
            "A client gets no response and retries its write, which takes effect a second time.",
            "the state machine remembers each session's last results",
            "dissertation, §6.3",
            "every system without client sessions",
        ),
        Bug::DivergentApply => (
            "A command's effect depends on more than the state and the command. Replicas diverge \
             silently, because no quorum compares their states.",
            "applying is deterministic",
            "paper, §2",
            "etcd 3.5 (#13766) and others",
        ),
    };
    BugDescription { what, rule, section, seen }
}
