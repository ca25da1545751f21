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
//! [`Raft::step`] is the only entry point. It handles one event at a time, to completion.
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
use super::apply::ApplyProgress;
use super::durability::Durability;
use super::log::Log;
use super::loss::Checks;
use super::message::Message;
use super::progress::Progress;
use super::read_index::{ForwardedReads, PendingReads};
use super::recovery::{Recovery, UNKNOWN_VOTE};
use super::snapshot::SnapshotReceive;
use super::transfer::Transfer;
use crate::speed::{PeerTiming, Speed};
use crate::{
    Checkpoint, Config, Consensus, CoreHardState, Effect, GroupCommit, Input, Persist,
    PersistedState, Refusal, Status, TermAndVote, Timeouts,
};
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

impl Consensus for Raft {
    type Message = Message;
    type HardState = HardState;
    type Proof = ();

    const NAME: &'static str = "Raft";
    const FINGERPRINT: &'static str = env!("KVRAFT_CORE");

    fn recover(now: Instant, config: Config, saved: PersistedState<Raft>) -> Raft {
        let start = saved.snapshot.index;
        let log = Log::recover(
            saved.log_start,
            saved.snapshot,
            saved.configurations,
            saved.term_runs,
            saved.last_index,
        );
        // The first entry of a new cluster has term 1, but no server has recorded that term yet.
        let mut hard_state = saved.hard_state;
        let unknown_vote = hard_state.voted_for.filter(|id| *id == UNKNOWN_VOTE);
        if hard_state.term < log.last_term() {
            hard_state = HardState { term: log.last_term(), voted_for: unknown_vote };
        }
        let mut random = Random::from_seed(config.seed);
        let drawn_timeout = random.duration(config.election_timeout.clone());
        let deadline = now + drawn_timeout;
        // Before its restart this server may have granted a lease that still holds (`read_index`).
        let loyalty = config.lease.map_or_else(Default::default, |_| config.election_timeout.start);
        let mut raft = Raft {
            random,
            hard_state,
            commit_index: start,
            leader_commit: start,
            applying: ApplyProgress::starting_from(start),
            durability: Durability::recover(log.last_index()),
            log,
            role: RoleState::Follower { leader: None, deadline },
            loyal_until: now + loyalty,
            drawn_timeout,
            adaptive: Box::new(Adaptive::new(now, &config, false)),
            forwarded_reads: ForwardedReads::new(config.seed),
            checks: Checks::new(),
            receiving: None,
            recovery: None,
            compactions: VecDeque::new(),
            elections_started: 0,
            elections_won: 0,
            draft: None,
            effects: Vec::new(),
            config,
        };
        if unknown_vote.is_some() {
            raft.begin_recovery();
        }
        raft.hasten_sole_voter(now);
        raft
    }

    fn step(&mut self, now: Instant, input: Input<Raft>) -> Vec<Effect<Raft>> {
        if self.adaptive.is_enabled {
            self.adaptive.meter.note_step(now);
        }
        match input {
            Input::Elapsed => self.elapsed(now),
            Input::Receive { from, message } => self.receive(now, from, message),
            Input::Propose(proposals) => self.propose(now, proposals),
            Input::Read { ticket } => self.read(now, ticket),
            Input::Campaign => self.campaign_on_request(now),
            Input::Transfer { ticket, to } => self.transfer(now, ticket, to),
            Input::ChangeMembership { ticket, changes } => {
                self.change_membership(now, ticket, &changes);
            }
            Input::SnapshotSaved { index } => self.snapshot_saved(index),
            Input::SnapshotRead { to, index, offset, chunk } => {
                self.snapshot_read(now, to, (index, offset), chunk);
            }
            Input::SnapshotWritten { index, bytes } => self.snapshot_written(index, bytes),
            Input::SnapshotReceived { snapshot } => self.snapshot_received(snapshot),
            Input::SnapshotRejected { index } => self.snapshot_rejected(index),
            Input::Persisted { seq } => self.persisted(now, seq),
            Input::Committed { term, index } => self.committed_by_member(term, index),
            Input::Applied { index } => self.applied(index),
            Input::LogRead { from, entries } => self.log_read(now, from, entries),
            Input::Compact { to } => self.discard_up_to(to),
            Input::LeaderExited { term } => self.leader_exited(now, term),
            Input::DiskChanged { is_full } => self.disk_changed(now, is_full),
        }
        if self.adaptive.is_enabled {
            self.time_step(now);
        }
        self.take_effects()
    }

    fn recovering(&self) -> Option<BTreeSet<NodeId>> {
        self.recovery.as_ref().map(|recovery| self.silent_voters(recovery))
    }

    fn next_deadline(&self) -> Option<Instant> {
        let role = match &self.role {
            RoleState::Follower { .. } => self.election_due().filter(|_| self.may_campaign()),
            RoleState::PreCandidate { retry, .. } | RoleState::Candidate { retry, .. } => {
                self.election_due().min(Some(*retry))
            }
            RoleState::Leader(leader) => {
                let notice = leader.next_commit_notice();
                Some(notice.map_or(leader.heartbeat_due, |due| due.min(leader.heartbeat_due)))
            }
        };
        let read = self.forwarded_reads.ask_again_at();
        [role, read, self.next_measurement(), self.next_check()].into_iter().flatten().min()
    }

    fn leader(&self) -> Option<NodeId> {
        match &self.role {
            RoleState::Leader(_) => Some(self.config.id),
            RoleState::PreCandidate { .. } | RoleState::Candidate { .. } => None,
            RoleState::Follower { leader, .. } => *leader,
        }
    }

    fn adapt_timeouts(&mut self, now: Instant) {
        if !self.adaptive.is_enabled {
            *self.adaptive = Adaptive::new(now, &self.config, true);
        }
    }

    fn timeouts(&self) -> Option<Timeouts> {
        let leads = self.leading().is_some();
        self.adaptive
            .is_enabled
            .then(|| self.adaptive.describe_timeouts(self.known_leader(), leads))
    }

    fn speed(&self, now: Instant) -> Option<Speed> {
        let Adaptive { is_enabled, handover, meter, .. } = &*self.adaptive;
        is_enabled.then(|| handover.speed(&self.view(now, self.log.configuration()), meter))
    }

    fn peer_timing(&self, peer: NodeId) -> Option<PeerTiming> {
        let report = self.adaptive.meter.report_of(peer).unwrap_or_default();
        self.adaptive.is_enabled.then(|| PeerTiming {
            loss_timeout: self.loss_timeout(peer),
            is_handing_over: report.is_handing_over,
        })
    }

    fn snapshots_in_use(&self) -> BTreeSet<LogIndex> {
        let leader = self.leading();
        leader.iter().flat_map(|l| l.progress.values()).filter_map(Progress::snapshot).collect()
    }

    fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            role: self.role(),
            term: self.term(),
            voted_for: self.hard_state.term_and_vote().voted_for,
            commit_index: self.commit_index,
            applied_index: self.applying.applied,
            last_index: self.log.last_index(),
        }
    }

    fn status(&self) -> Status {
        self.describe()
    }

    fn group_commit(&self) -> Option<GroupCommit> {
        Some(self.describe_commit())
    }

    fn assert_invariants(&self, before: &Checkpoint) {
        super::safety::assert_state(self);
        super::safety::assert_step(before, self);
    }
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

    /// Handles the deadlines of the current state.
    fn elapsed(&mut self, now: Instant) {
        self.measure(now);
        let has_timed_out = self.election_due().is_some_and(|due| now >= due);
        match &self.role {
            // "If election timeout elapses without receiving AppendEntries RPC from current leader
            // or granting vote to candidate: convert to candidate" (figure 2), after a pre-vote.
            RoleState::Follower { .. } if has_timed_out && self.may_campaign() => {
                self.start_pre_vote(now);
            }
            // "If election timeout elapses: start new election" (figure 2).
            RoleState::PreCandidate { .. } | RoleState::Candidate { .. } if has_timed_out => {
                self.election_timed_out(now);
            }
            RoleState::PreCandidate { retry, .. } | RoleState::Candidate { retry, .. }
                if now >= *retry =>
            {
                self.send_vote_requests(now);
            }
            RoleState::Leader(leader) if now >= leader.heartbeat_due => self.heartbeat(now),
            RoleState::Leader(_) => self.send_commit_notices(now),
            _ => {}
        }
        self.retry_read_index(now);
    }

    /// Handles the completion of all disk writes up to `seq`.
    fn persisted(&mut self, now: Instant, seq: WriteId) {
        self.durability.persisted(seq);
        self.own_vote_is_durable(now);
        self.advance_commit(now);
        self.compact(now, seq);
        self.shrink_cache();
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
            hard_state.voted_for = Some(UNKNOWN_VOTE);
        }
        self.hard_state = hard_state.clone();
        if self.has_bug(Bug::ForgottenTerm) {
            return;
        }
        self.draft().hard_state = Some(hard_state);
        self.durability.hard_state = self.durability.asked;
    }
}
