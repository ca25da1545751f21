//! The state of a node, and the step that applies all rules to it.
//!
//! A step has two halves. The first records what the input says: a vote, a certificate, a block, a
//! request, a finished write. The second, `act`, tries every rule against the new state.
//! So no rule depends on the order in which messages arrive.

use std::collections::{BTreeMap, BTreeSet};

use kvraft_core_api::{
    Checkpoint, Config, Configuration, Consensus, Effect, FaultModel, GroupCommit, Input, Persist,
    PersistedState, Refusal, Role, Status,
};
use kvraft_types::known_bugs::ByzantineBug;
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, WriteId};
use serde::{Deserialize, Serialize};

use crate::apply::ApplyProgress;
use crate::catch_up::CatchUp;
use crate::certificates::Certificates;
use crate::chain::Chain;
use crate::lost_votes::LostVotes;
use crate::nullification::Timer;
use crate::reads::Reads;
use crate::requests::Pool;
use crate::restart::Recovery;
use crate::serve::LogReads;
use crate::slow_proposers::ProposerTimes;
use crate::snapshot::Snapshots;
use crate::tally::Tally;
use crate::{Evidence, HardState, Kind, Message, Statement, View, Voters};

/// Maximum number of writes that wait for the disk. A view takes two.
const MAX_PENDING_WRITES: u64 = 32;

/// One node of a Simplex group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Simplex {
    pub(crate) config: Config,
    pub(crate) configuration: Configuration,
    pub(crate) voters: Voters,
    /// Current view: the one after the newest certificate.
    pub(crate) view: View,
    /// Own statements that still bind this node.
    pub(crate) statements: BTreeMap<(View, Kind), Statement>,
    pub(crate) tally: Tally,
    pub(crate) certificates: Certificates,
    /// First proof against each node that is known to have lied.
    pub(crate) evidence: BTreeMap<NodeId, Evidence>,
    pub(crate) chain: Chain,
    pub(crate) pool: Pool,
    pub(crate) reads: Reads,
    pub(crate) timer: Timer,
    pub(crate) proposer_times: ProposerTimes,
    pub(crate) catch_up: CatchUp,
    pub(crate) log_reads: LogReads,
    pub(crate) snapshots: Snapshots,
    pub(crate) applying: ApplyProgress,
    /// Present from the start until the uncommitted end of the log has been read.
    pub(crate) recovery: Option<Recovery>,
    /// Present while this node [may not sign](crate::lost_votes).
    pub(crate) lost_votes: Option<LostVotes>,
    /// Time at which this node next repeats its votes and reports its progress.
    pub(crate) heartbeat_due: Instant,
    /// Last write that was requested, and last write that is durable.
    pub(crate) requested: WriteId,
    pub(crate) durable: WriteId,
    /// Disk write of the current step. It and `effects` are empty between steps.
    #[serde(skip)]
    pub(crate) draft: Option<Persist<HardState>>,
    #[serde(skip)]
    pub(crate) effects: Vec<Effect<Simplex>>,
}

impl Consensus for Simplex {
    type Message = Message;
    type HardState = HardState;
    /// The headers in the log hold the certificates.
    type Proof = ();

    const NAME: &'static str = "Simplex";
    const FINGERPRINT: &'static str = env!("KVRAFT_CORE");
    const FAULT_MODEL: FaultModel = FaultModel::Byzantine;

    fn recover(now: Instant, config: Config, saved: PersistedState<Simplex>) -> Simplex {
        Simplex::restore(now, config, saved)
    }

    fn step(&mut self, now: Instant, input: Input<Simplex>) -> Vec<Effect<Simplex>> {
        match input {
            Input::Elapsed if now >= self.heartbeat_due => self.heartbeat(now),
            // Only a certificate proves a commit.
            Input::Elapsed | Input::Committed { .. } => {}
            // The turns of the proposers end by timeouts alone.
            Input::LeaderExited { .. } | Input::DiskChanged { .. } => {}
            Input::Receive { from, message } => self.receive(now, from, message),
            Input::Propose(proposals) => self.submit_commands(now, proposals),
            Input::Read { ticket } => self.submit_read(ticket),
            Input::Campaign => self.nullify(),
            Input::Transfer { ticket, .. } => {
                self.refuse_invalid(ticket, "there is no leader: the nodes propose in turns");
            }
            Input::ChangeMembership { ticket, .. } => {
                self.refuse_invalid(ticket, "the members of a Byzantine group are fixed");
            }
            Input::Persisted { seq } => {
                assert!(seq <= self.requested, "the disk reports a write that was never requested");
                self.durable = self.durable.max(seq);
            }
            Input::Applied { index } => self.applying.applied(index),
            Input::LogRead { from, entries } => {
                self.log_read_for_recovery(from, &entries);
                self.log_read_for_applying(from, &entries);
                self.log_read_for_peers(from, &entries);
            }
            Input::SnapshotSaved { index } => self.snapshot_saved(index),
            Input::Compact { to } => self.discard_up_to(to),
            Input::SnapshotRead { to, index, offset, chunk } => {
                self.snapshot_read(to, (index, offset), chunk);
            }
            Input::SnapshotWritten { index, bytes } => self.snapshot_written(now, index, bytes),
            Input::SnapshotReceived { snapshot } => self.snapshot_received(snapshot),
            Input::SnapshotRejected { index } => self.snapshot_rejected(now, index),
        }
        self.act(now);
        self.take_effects()
    }

    fn recovering(&self) -> Option<BTreeSet<NodeId>> {
        self.lost_votes.as_ref().map(|_| BTreeSet::new())
    }

    fn next_deadline(&self) -> Option<Instant> {
        let deadlines = [
            self.proposal_deadline(),
            self.nullify_deadline(),
            self.catch_up.deadline(),
            self.reads.deadline(),
        ];
        deadlines.into_iter().flatten().chain([self.heartbeat_due]).min()
    }

    /// Returns the proposer of the current view.
    fn leader(&self) -> Option<NodeId> {
        Some(self.proposer())
    }

    fn snapshots_in_use(&self) -> BTreeSet<LogIndex> {
        self.snapshots.in_use()
    }

    fn status(&self) -> Status {
        let (last_term, last_index) = self.last_entry();
        let missed = |id: NodeId| (id, self.proposer_times.missed_turns(id));
        Status {
            id: self.id(),
            role: self.checkpoint().role,
            term: self.view,
            leader: self.leader(),
            commit_index: self.chain.committed_index,
            applied_index: self.applying.applied,
            first_index: self.snapshots.compacted.next(),
            last_term,
            last_index,
            durable_index: match self.recovery {
                Some(_) => last_index,
                None => self.chain.durable_index(self.durable),
            },
            snapshot_index: self.snapshots.newest.0,
            configuration: self.configuration.clone(),
            pending_reads: self.reads.count(),
            uncommitted_bytes: self.voters.iter().map(|id| self.pool.bytes_from(id)).sum(),
            missed_turns: self.voters.iter().map(missed).collect(),
            ..Status::default()
        }
    }

    fn group_commit(&self) -> Option<GroupCommit> {
        self.reported_commit()
    }

    fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            role: if self.proposer() == self.id() { Role::Leader } else { Role::Follower },
            term: self.view,
            voted_for: None,
            commit_index: self.chain.committed_index,
            applied_index: self.applying.applied,
            last_index: self.last_entry().1,
        }
    }

    fn assert_invariants(&self, before: &Checkpoint) {
        let after = self.checkpoint();
        assert!(after.term >= before.term, "the view never decreases");
        assert!(after.commit_index >= before.commit_index, "a commit is never undone");
        assert!(after.applied_index <= after.commit_index, "only committed entries are applied");
        assert!(self.chain.committed_view < self.view, "the current view is undecided");
        assert!(self.chain.tip().0 <= self.view, "the log has no block of a later view");
    }
}

impl Simplex {
    /// Returns the proof against each node that is known to have lied.
    pub fn evidence(&self) -> impl Iterator<Item = &Evidence> {
        self.evidence.values()
    }

    /// Tries every rule. Each one does nothing unless its condition holds.
    fn act(&mut self, now: Instant) {
        if self.has_disk_backlog() {
            self.timer.since = None;
            self.commit_finalized();
            self.serve_reads(now);
            self.fetch_blocks(now);
        } else if self.recovery.is_none() {
            self.vote_to_finalize();
            self.commit_finalized();
            self.recover_votes(now);
            self.serve_reads(now);
            self.run_timer(now);
            self.propose(now);
            self.vote_to_notarize();
            self.fetch_blocks(now);
        }
        self.apply_committed();
        self.compact();
    }

    fn receive(&mut self, now: Instant, from: NodeId, message: Message) {
        if let Err(why) = self.validate(from, &message) {
            return self.effect(Effect::PeerRejected { from, why });
        }
        if self.recovery.is_some() {
            return;
        }
        match message {
            Message::Sign(_) => unreachable!("validation refuses it"),
            Message::Requests { committed, requests } => {
                self.receive_requests(now, from, committed, requests);
            }
            Message::Propose { vote, block } => self.receive_proposal(vote, block),
            Message::Vote(vote) if from == self.id() => self.publish(vote),
            Message::Vote(vote) => self.count(vote),
            Message::Certificate(certificate) => self.learn(&certificate),
            Message::Progress(progress) => self.receive_progress(now, from, progress),
            Message::Fetch { from: index, view } => self.serve(from, index, view),
            Message::Blocks { blocks, notarization } => {
                self.receive_blocks(from, &blocks, &notarization);
            }
            Message::SnapshotOffer(offer) => self.receive_offer(now, from, offer),
            Message::FetchSnapshot { index, offset } => self.serve_chunk(now, from, index, offset),
            Message::Snapshot { index, offset, chunk } => {
                self.receive_chunk(from, (index, offset), chunk);
            }
            Message::Evidence(evidence) => self.convict(*evidence),
            Message::WhichView { nonce } => self.report_view(from, nonce),
            Message::InView { nonce, view } => self.reads.receive_view(from, nonce, view),
        }
    }

    /// Repeats everything that may have been lost.
    fn heartbeat(&mut self, now: Instant) {
        self.heartbeat_due = now + self.config.heartbeat_interval;
        if self.recovery.is_some() {
            return self.read_uncommitted();
        }
        self.repeat_votes();
        self.report_progress();
        self.repeat_requests(now);
        self.repeat_question(now);
        self.expire_transfers(now);
    }

    /// Returns the view and the index of the log's last entry.
    fn last_entry(&self) -> (View, LogIndex) {
        self.recovery.as_ref().map_or(self.chain.tip(), |recovery| recovery.last)
    }

    /// Returns true if the disk cannot keep up. The node then signs nothing and stores no proposal,
    /// because the other nodes go on without it, and its queue of writes would grow for ever.
    pub(crate) fn has_disk_backlog(&self) -> bool {
        self.requested.0 - self.durable.0 >= MAX_PENDING_WRITES
    }

    pub(crate) fn id(&self) -> NodeId {
        self.config.id
    }

    pub(crate) fn proposer(&self) -> NodeId {
        self.voters.proposer(self.view)
    }

    /// Returns true if the known bug is enabled, which only happens in simulations and tests.
    pub(crate) fn has_bug(&self, bug: ByzantineBug) -> bool {
        self.config.bugs.is(bug)
    }

    pub(crate) fn effect(&mut self, effect: Effect<Simplex>) {
        self.effects.push(effect);
    }

    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        self.effect(Effect::Send { to, message, after: None });
    }

    /// Sends a message to all other nodes.
    pub(crate) fn broadcast(&mut self, message: &Message) {
        let others = self.voters.iter().filter(|id| *id != self.config.id);
        let sends = others.map(|to| Effect::Send { to, message: message.clone(), after: None });
        self.effects.extend(sends);
    }

    pub(crate) fn refuse_invalid(&mut self, ticket: RequestId, why: &str) {
        self.effect(Effect::Refuse { ticket, why: Refusal::Invalid(why.into()) });
    }

    /// Returns the disk write of the current step, and creates it if there is none. Every write
    /// includes the hard state as of the end of the step.
    pub(crate) fn draft(&mut self) -> &mut Persist<HardState> {
        self.draft.get_or_insert_with(|| {
            self.requested = self.requested.next();
            Persist {
                seq: self.requested,
                snapshot: None,
                discard_log: false,
                hard_state: None,
                truncate_from: None,
                entries: Vec::new(),
            }
        })
    }

    /// Returns the effects of the current step: the disk write first, then those that may depend on
    /// it.
    fn take_effects(&mut self) -> Vec<Effect<Simplex>> {
        let mut effects = std::mem::take(&mut self.effects);
        if let Some(draft) = self.draft.take() {
            let hard_state = Some(self.hard_state());
            effects.insert(0, Effect::Persist(Persist { hard_state, ..draft }));
        }
        effects
    }
}
