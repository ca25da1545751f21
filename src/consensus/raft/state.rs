//! Raft basics: server states, terms, and the state that survives a crash (§5.1, figure 2).
//!
//! # Problem
//! A server may crash at any time and restart. If it then forgets what it has promised to other
//! servers, it can break the promise.
//!
//! # Rule
//! At any time each server is a leader, a follower or a candidate. Normally there is exactly one
//! leader, and all other servers are followers. *Terms* divide time into periods that are numbered
//! with consecutive integers. Each term begins with an election, and has at most one leader.
//!
//! Servers include their current term in every message. A server that receives a newer term adopts
//! it and becomes a follower. A server rejects requests with an older term.
//!
//! ```text
//!               election           pre-votes of            votes of
//!               timeout            a quorum                a quorum
//!  ┌──────────┐ ────────► ┌───────────────┐ ────────► ┌───────────┐ ────────► ┌────────┐
//!  │ follower │           │ pre-candidate │           │ candidate │           │ leader │
//!  └──────────┘ ◄──────── └───────────────┘ ◄──────── └───────────┘           └────────┘
//!       ▲       leader or                   election                               │
//!       │       newer term                  timeout                                │
//!       │       discovered                                                         │
//!       └──────────────────────────────────────────────────────────────────────────┘
//!                  newer term discovered, or no response from a quorum
//! ```
//!
//! This is figure 4 with two additions of the dissertation: pre-vote (§9.6) and check-quorum
//! (§6.2), see [`election`](super::election). A candidate, too, becomes a follower when it
//! discovers a leader or a newer term.
//!
//! The current term, the vote and the log are *persistent state*. They must be on disk before the
//! server sends any message that depends on them. Term and vote are written as one record. All
//! other state is volatile:
//!
//! | figure 2 | here | survives a crash |
//! |---|---|---|
//! | currentTerm, votedFor | [`HardState`] | yes |
//! | log\[\] | [`log`](super::log), and the driver's disk | yes |
//! | commitIndex | `commit_index` | no: learned again from the leader |
//! | lastApplied | [`apply`](super::apply) | no: the state machine restarts from its snapshot |
//! | nextIndex\[\], matchIndex\[\] | [`progress`](super::progress) | no: set by each new leader |
//!
//! [`step`](crate::Consensus::step) is the only entry point. It handles one event at a time, to
//! completion.
//!
//! # What can go wrong
//! 1. S1 votes for S2 in term 5, and crashes before the vote is on disk.
//! 2. S1 restarts without a record of its vote, and votes for S3 in term 5.
//! 3. S2 and S3 both have a majority: term 5 has two leaders.
//!
//! # Scripts
//! In `a_vote_waits_for_the_disk` the vote is sent after the disk write. `museum_vote_before_disk`
//! sends it immediately, and `museum_forgotten_term` writes neither term nor vote. Both end with
//! two leaders in one term.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::adaptive::Adaptive;
use super::log::Log;
use super::message::Message;
use super::parts::applying::ApplyProgress;
use super::parts::checks::Checks;
use super::parts::disk_writes::Durability;
use super::parts::forwarded_reads::ForwardedReads;
use super::parts::pending_reads::PendingReads;
use super::parts::recovery::Recovery;
use super::parts::snapshots::SnapshotReceive;
use super::parts::transfer::Transfer;
use super::progress::Progress;
use crate::{Config, Effect, Persist, Refusal, TermAndVote};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, LogIndex, NodeId, Random, RequestId, Term, WriteId};

/// Current term and vote: the persistent state besides the log (figure 2).
pub type HardState = TermAndVote;

/// One server of a Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Raft {
    pub(super) config: Config,
    pub(super) random: Random,
    pub(super) hard_state: HardState,
    pub(super) log: Log,
    /// Index of the highest log entry known to be committed.
    pub(super) commit_index: LogIndex,
    /// Highest commit index received from another server. The log may lack the entries up to there.
    pub(super) leader_commit: LogIndex,
    pub(super) applying: ApplyProgress,
    pub(super) durability: Durability,
    pub(super) role: RoleState,
    /// End of the time in which this server ignores candidates, because it has heard from a leader.
    pub(super) loyal_until: Instant,
    /// Random timeout with which the election timer was set. The timer ends later than the role's
    /// `deadline` by the time that this timeout has [grown](super::timeouts).
    pub(super) drawn_timeout: Duration,
    /// Measurements of links and disks, which the paper does not need.
    pub(super) adaptive: Box<Adaptive>,
    /// A leader's timers for messages that may be lost.
    pub(super) checks: Checks,
    /// Reads on a follower that wait for an answer from the leader.
    pub(super) forwarded_reads: ForwardedReads,
    /// Snapshot that a leader is sending to this server.
    pub(super) receiving: Option<SnapshotReceive>,
    /// Present while this server [recovers](super::recovery) from a loss of data.
    pub(super) recovery: Option<Box<Recovery>>,
    /// Compactions that wait until the mark of their snapshot is durable.
    pub(super) compactions: VecDeque<(WriteId, LogIndex)>,
    pub(super) elections_started: u64,
    pub(super) elections_won: u64,
    /// Disk write of the current step. It and `effects` are empty between steps.
    #[serde(skip)]
    pub(super) draft: Option<Persist<HardState>>,
    #[serde(skip)]
    pub(super) effects: Vec<Effect<Raft>>,
}

/// Server state, with the data that it needs only in that state (§5.1).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum RoleState {
    /// Responds to leaders and candidates. Begins an election at `deadline`.
    Follower { leader: Option<NodeId>, deadline: Instant },
    /// Collects pre-votes. Repeats its requests at `retry`, and starts over at `deadline`.
    PreCandidate { votes: BTreeMap<NodeId, bool>, retry: Instant, deadline: Instant },
    /// Collects votes. Repeats its requests at `retry`, and starts a new election at `deadline`.
    /// `transfer` is true if the leader or an operator requested the election.
    Candidate { votes: BTreeMap<NodeId, bool>, retry: Instant, deadline: Instant, transfer: bool },
    /// Appends entries to the log and replicates them.
    Leader(Box<Leader>),
}

/// State of a leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Leader {
    /// Time of its election.
    pub since: Instant,
    /// Time of its last commit.
    pub last_commit: Instant,
    /// Progress of every other member.
    pub progress: BTreeMap<NodeId, Progress>,
    /// Index of the first entry of its term, a no-op.
    pub first_of_term: LogIndex,
    pub heartbeat_due: Instant,
    pub reads: PendingReads,
    /// Last index and size in bytes of each batch of proposals that is not yet applied.
    pub proposed: VecDeque<(LogIndex, usize)>,
    pub proposed_bytes: usize,
    /// Leadership transfer in progress.
    pub transfer: Option<Transfer>,
}

/// Helpers for all chapters.
impl Raft {
    pub(super) fn id(&self) -> NodeId {
        self.config.id
    }

    pub(super) fn term(&self) -> Term {
        self.hard_state.term
    }

    /// Returns true if the known bug is enabled, which only happens in simulations and tests.
    pub(super) fn has_bug(&self, bug: Bug) -> bool {
        self.config.bugs.is(bug)
    }

    pub(super) fn leading(&self) -> Option<&Leader> {
        if let RoleState::Leader(leader) = &self.role { Some(leader) } else { None }
    }

    pub(super) fn leading_mut(&mut self) -> Option<&mut Leader> {
        if let RoleState::Leader(leader) = &mut self.role { Some(leader) } else { None }
    }

    /// Returns all other members of the current configuration.
    pub(super) fn others(&self) -> BTreeSet<NodeId> {
        let mut members = self.log.configuration().members();
        members.remove(&self.id());
        members
    }

    /// Adds an effect to the current step.
    pub(super) fn effect(&mut self, effect: Effect<Raft>) {
        self.effects.push(effect);
    }

    /// Sends a message immediately.
    pub(super) fn send(&mut self, to: NodeId, message: Message) {
        self.effect(Effect::Send { to, message, after: None });
    }

    /// Sends a message once the current hard state, and the write `also` if given, are durable.
    /// Persistent state is "updated on stable storage before responding to RPCs" (figure 2).
    pub(super) fn send_durably(&mut self, to: NodeId, message: Message, also: Option<WriteId>) {
        let after = also.unwrap_or_default().max(self.durability.hard_state);
        let after = (after > self.durability.done).then_some(after);
        self.effect(Effect::Send { to, message, after });
    }

    pub(super) fn refuse(&mut self, ticket: RequestId, why: Refusal) {
        self.effect(Effect::Refuse { ticket, why });
    }

    /// Sets term and vote, and writes them as one record.
    pub(super) fn set_hard_state(&mut self, mut hard_state: HardState) {
        assert!(hard_state.term >= self.term(), "currentTerm increases monotonically (figure 2)");
        if self.recovery.is_some() {
            hard_state.voted_for = Some(HardState::UNKNOWN_VOTE);
        }
        self.hard_state = hard_state.clone();
        if self.has_bug(Bug::ForgottenTerm) {
            return;
        }
        self.draft().hard_state = Some(hard_state);
        self.durability.hard_state = self.durability.asked;
    }
}
