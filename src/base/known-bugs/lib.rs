//! Known bugs of real Raft systems, each of which can be enabled to test the tests.
//!
//! # Purpose
//! A checker that has never found a bug proves nothing. So each of these bugs can be enabled in the
//! *real* code, at the line whose rule it violates, and the simulator must find it. Readers can
//! also watch what happens without a rule (`kvctl sim --bug figure-8`).
//!
//! # Protection of real nodes
//! A bug is enabled by a value in the options of a core, a log or a replica. Only the simulator,
//! lessons and tests create any value other than [`EnabledBug::none`], and `kvnode` always uses
//! [`EnabledBug::none`]. The layering test reads the source, and refuses the name [`Bug`] in all
//! modules except those that implement the bugs.
//!
//! There is one exception, which must be compiled in: with `--features museum` a node enables the
//! bug that `KVRAFT_BUG` names (`node/known_bug.rs`). It is used to test whether `kvctl verify`
//! finds the bug in a running cluster.

mod access;
mod byzantine;
mod descriptions;
mod hosts;
mod peers;
mod repair;
mod store;

use std::fmt;
use std::str::FromStr;

pub use access::AccessBug;
pub use byzantine::ByzantineBug;
pub use descriptions::{BugDescription, describe};
pub use hosts::HostBug;
pub use peers::PeerBug;
pub use repair::RepairBug;
use serde::{Deserialize, Serialize};
pub use store::StoreBug;

/// Declares the known bugs.
macro_rules! exhibits {
    ($($(#[$doc:meta])* $name:ident = $number:literal $slug:literal,)*) => {
        /// Known bug. [`Bug::number`] is its number in the project's list.
        #[derive(
            Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        pub enum Bug {
            $($(#[$doc])* $name,)*
        }

        impl Bug {
            /// All known bugs.
            pub const ALL: &'static [Bug] = &[$(Bug::$name,)*];

            /// Returns its name on the command line.
            pub fn slug(self) -> &'static str {
                match self { $(Bug::$name => $slug,)* }
            }

            /// Returns its number in the list of known bugs.
            pub fn number(self) -> u32 {
                match self { $(Bug::$name => $number,)* }
            }
        }
    };
}

exhibits! {
    /// A leader commits an entry of a previous term because a majority has it (paper §5.4.2).
    CommitOldTerm = 1 "figure-8",
    /// Members are changed one at a time, before the leader has committed an entry of its term.
    SingleServerChange = 2 "single-server-change",
    /// A new leader serves reads before its no-op is committed.
    ReadBeforeNoop = 3 "read-before-noop",
    /// A follower commits up to the leader's commit index, beyond the last entry known to match.
    CommitPastMatch = 4 "commit-past-match",
    /// A follower truncates its log after the last entry of each AppendEntries, without a conflict.
    ShortAppendTruncates = 5 "short-append-truncates",
    /// A vote is sent before it is on disk.
    VoteBeforeDisk = 6 "vote-before-disk",
    /// Term and vote are never written to disk.
    ForgottenTerm = 7 "forgotten-term",
    /// A candidate that steps down within its term forgets its vote.
    StepDownClearsVote = 8 "step-down-clears-vote",
    /// A leader without responses from a quorum does not step down.
    NoCheckQuorum = 9 "no-check-quorum",
    /// A pre-vote increments terms like a vote.
    PreVoteRaisesTerm = 10 "pre-vote-raises-term",
    /// A server that hears no leader starts an election without a pre-vote.
    NoPreVote = 32 "no-pre-vote",
    /// A lease begins with the response to a heartbeat, instead of the sending of the heartbeat.
    LeaseFromAnswer = 12 "lease-from-answer",
    /// A failed sync is retried, and the retry is trusted.
    SyncRetried = 13 "sync-retried",
    /// Entries are acknowledged before they are on disk.
    AckBeforeDisk = 14 "ack-before-disk",
    /// Corruption in the middle of the log is truncated like a torn write.
    CorruptionCut = 15 "corruption-cut",
    /// A snapshot claims to cover one entry more than its state contains.
    SnapshotAheadOfState = 16 "snapshot-ahead-of-state",
    /// A follower that installs a snapshot keeps conflicting log entries after it.
    SnapshotKeepsSuffix = 17 "snapshot-keeps-suffix",
    /// A delayed snapshot returns a follower to an old state.
    OldSnapshotInstalled = 29 "old-snapshot-installed",
    /// The log is compacted beyond the last durable snapshot.
    CompactionGap = 18 "compaction-gap",
    /// A server refuses to vote because it does not know yet that it was promoted.
    LearnerRefusesVote = 19 "learner-refuses-vote",
    /// A node that lost its disk returns with its old identifier, and votes again.
    WipedNodeReturns = 20 "wiped-node-returns",
    /// Leadership is transferred to a server that lacks entries, while the leader accepts commands.
    TransferToLagging = 21 "transfer-to-lagging",
    /// A truncation that removes two configurations reverts only one.
    TruncationKeepsConfiguration = 22 "truncation-keeps-configuration",
    /// A joint change requires only a majority of the new voters.
    JointIgnoresOld = 30 "joint-ignores-old",
    /// A leader serves reads without confirming that it is still the leader.
    UnconfirmedReads = 31 "unconfirmed-reads",
    /// A retried write is applied again.
    NoSessions = 27 "no-sessions",
    /// A command has different effects on different replicas.
    DivergentApply = 28 "divergent-apply",
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.slug())
    }
}

impl FromStr for Bug {
    type Err = String;

    fn from_str(text: &str) -> Result<Bug, String> {
        Bug::ALL.iter().copied().find(|bug| bug.slug() == text).ok_or_else(|| {
            let known: Vec<_> = Bug::ALL.iter().map(|bug| bug.slug()).collect();
            format!("`{text}` is not a known bug; choose one of {}", known.join(", "))
        })
    }
}

/// The enabled bug, if any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EnabledBug {
    bug: Option<Bug>,
    /// Not stored, because only runs with users have one, and these are replayed from their seed.
    #[serde(skip)]
    access_bug: Option<AccessBug>,
    /// Not stored, for the same reason.
    #[serde(skip)]
    byzantine_bug: Option<ByzantineBug>,
    #[serde(skip)]
    host_bug: Option<HostBug>,
    #[serde(skip)]
    repair_bug: Option<RepairBug>,
    #[serde(skip)]
    peer_bug: Option<PeerBug>,
    #[serde(skip)]
    store_bug: Option<StoreBug>,
}

impl EnabledBug {
    /// Returns a value without a bug.
    pub const fn none() -> EnabledBug {
        EnabledBug {
            bug: None,
            access_bug: None,
            byzantine_bug: None,
            host_bug: None,
            repair_bug: None,
            peer_bug: None,
            store_bug: None,
        }
    }

    /// Returns a value with one enabled bug.
    pub const fn only(bug: Bug) -> EnabledBug {
        EnabledBug { bug: Some(bug), ..EnabledBug::none() }
    }

    /// Returns a value with one enabled bug of hosts.
    pub const fn only_host(bug: HostBug) -> EnabledBug {
        EnabledBug { host_bug: Some(bug), ..EnabledBug::none() }
    }

    /// Returns true if `bug` is enabled.
    pub fn has_host(self, bug: HostBug) -> bool {
        self.host_bug == Some(bug)
    }

    /// Returns a value with one enabled bug of repair.
    pub const fn only_repair(bug: RepairBug) -> EnabledBug {
        EnabledBug { repair_bug: Some(bug), ..EnabledBug::none() }
    }

    /// Returns true if `bug` is enabled.
    pub fn has_repair(self, bug: RepairBug) -> bool {
        self.repair_bug == Some(bug)
    }

    /// Returns a value with one enabled bug in what nodes know of their peers.
    pub const fn only_peer(bug: PeerBug) -> EnabledBug {
        EnabledBug { peer_bug: Some(bug), ..EnabledBug::none() }
    }

    /// Returns true if `bug` is enabled.
    pub fn has_peer(self, bug: PeerBug) -> bool {
        self.peer_bug == Some(bug)
    }

    /// Returns a value with one enabled bug of watches or leases.
    pub const fn only_store(bug: StoreBug) -> EnabledBug {
        EnabledBug { store_bug: Some(bug), ..EnabledBug::none() }
    }

    /// Returns true if `bug` is enabled.
    pub fn has_store(self, bug: StoreBug) -> bool {
        self.store_bug == Some(bug)
    }

    /// Returns a value with one enabled bug of access control.
    pub const fn only_access(bug: AccessBug) -> EnabledBug {
        EnabledBug { access_bug: Some(bug), ..EnabledBug::none() }
    }

    /// Returns a value with one enabled bug of Byzantine consensus.
    pub const fn only_byzantine(bug: ByzantineBug) -> EnabledBug {
        EnabledBug { byzantine_bug: Some(bug), ..EnabledBug::none() }
    }

    /// Returns true if `bug` is enabled.
    pub fn has_byzantine(self, bug: ByzantineBug) -> bool {
        self.byzantine_bug == Some(bug)
    }

    /// Returns true if `bug` is enabled.
    pub fn has_access(self, bug: AccessBug) -> bool {
        self.access_bug == Some(bug)
    }

    /// Returns true if `bug` is enabled.
    pub fn has(self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}
