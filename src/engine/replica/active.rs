//! A replica that takes part in the cluster: consensus core, log and state machine.

use std::collections::{BTreeMap, VecDeque};

use super::admin::AdminRequests;
use super::apply::Backlog;
use super::attribute_publisher::AttributePublisher;
use super::auto_compaction::AutoCompactor;
use super::byzantine::{self, Signing, is_byzantine};
use super::common_snapshots::CommonSnapshots;
use super::divergence::DivergenceDetector;
use super::lessor::Lessor;
use super::member_requests::{Membership, is_member};
use super::pending::{self, PendingRequest, PendingRequests, RelayFilter};
use super::quota::QuotaGuard;
use super::relay::Relays;
use super::repair_responder::{ReadRecipient, SnapshotReads};
use super::snapshot_install::SnapshotInstall;
use super::snapshots::Snapshots;
use super::start_barrier::StartBarrier;
use super::status::{CorePosition, Counters, TracedRequest};
use super::upgrade::Upgrade;
use super::{
    Event, Fatal, Observation, Options, Output, PeerMessage, Recorder, ReplicaStatus, Response,
    Samples, Stopwatch,
};
use crate::kv::{StateMachine, StateMachineOptions};
use crate::storage::{Disk, LogError, Recovered, SegmentLog};
use kvraft_consensus::known_bugs::EnabledBug;
use kvraft_consensus::types::{Instant, LogIndex, NodeId, RequestId, Term, WriteId};
use kvraft_consensus::{
    Checkpoint, Configuration, Consensus, Input, PersistedState, Proposal, SnapshotMetadata,
    ToBytes,
};

/// Replica with an undamaged log, which takes part in the cluster.
pub struct ActiveReplica<C: Consensus, D: Disk> {
    pub(super) id: NodeId,
    pub(super) core: C,
    pub(super) log: SegmentLog<D>,
    pub(super) machine: StateMachine,
    pub(super) max_requests: usize,
    pub(super) log_reserve: u64,
    pub(super) keep_log_bytes: u64,
    pub(super) stopping: bool,
    pub(super) barrier: StartBarrier,
    pub(super) pending: PendingRequests,
    /// Request IDs that each node has recently relayed here.
    pub(super) relay_filters: BTreeMap<NodeId, RelayFilter>,
    /// First term that this replica has led since its start.
    pub(super) first_led: Option<Term>,
    pub(super) relays: Relays,
    /// Writes of this turn, which become one batch.
    pub(super) proposals: Vec<Proposal>,
    /// Messages that wait until a write is durable.
    pub(super) held: BTreeMap<WriteId, Vec<(NodeId, C::Message)>>,
    pub(super) outputs: Vec<Output<C::Message>>,
    /// Leader and term for which the waiting requests were last dispatched.
    pub(super) known_leader: Option<(NodeId, Term)>,
    pub(super) configuration: Configuration,
    /// Term of the last applied entry, and the configuration active there. The mark of a snapshot
    /// records both.
    pub(super) applied_term: Term,
    pub(super) applied_configuration: Configuration,
    pub(super) admin: AdminRequests,
    pub(super) snapshots: Snapshots,
    /// Present if members may lie.
    pub(super) common_snapshots: Option<CommonSnapshots>,
    pub(super) signing: Option<Signing<C>>,
    /// Last received snapshot, until the core decides what to do with it.
    pub(super) received: Option<SnapshotMetadata>,
    pub(super) installing: Option<SnapshotInstall>,
    pub(super) backlog: Backlog,
    /// Drops a state that is no longer needed.
    pub(super) discard: fn(StateMachine),
    pub(super) divergence: DivergenceDetector,
    pub(super) upgrade: Upgrade,
    pub(super) compactor: AutoCompactor,
    pub(super) lessor: Lessor,
    pub(super) quota: QuotaGuard,
    pub(super) publisher: AttributePublisher,
    pub(super) membership: Membership,
    pub(super) bugs: EnabledBug,
    pub(super) counters: Counters,
    /// First and last of the entries removed most recently because they conflicted with the
    /// leader's log.
    pub(super) removed: Option<(LogIndex, LogIndex)>,
    pub(super) samples: Samples,
    pub(super) stopwatch: Option<Stopwatch>,
    pub(super) failure: Option<Fatal>,
    /// Changes recorded for a checker; see [`Observation`]. `None` without a checker.
    pub(super) observations: Option<Vec<Observation<C>>>,
    /// Recipients of the pending log reads, in order.
    pub(super) reads: VecDeque<ReadRecipient>,
    pub(super) snapshot_reads: SnapshotReads,
    /// Recorder of the core's inputs, on a node that keeps a recording.
    pub(super) recorder: Option<Box<dyn Recorder<C>>>,
}

/// Maximum number of samples of each kind between two collections.
pub(super) const MAX_SAMPLES: usize = 4096;

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Starts a replica from the data in `log`.
    ///
    /// # Errors
    /// Fails if the log's snapshot is damaged, or if the hard state belongs to another algorithm.
    pub(super) fn start(
        now: Instant,
        options: Options,
        mut log: SegmentLog<D>,
        recovered: Recovered,
    ) -> Result<Self, LogError> {
        let Options { consensus, machine, .. } = options;
        let (id, seed, bugs) = (consensus.id, consensus.seed, consensus.bugs);
        let snapshot_reads = SnapshotReads::new(consensus.snapshot_chunk_bytes);
        let mut machine = StateMachine::with(StateMachineOptions { replica: id.0, ..machine });
        if is_byzantine::<C>() {
            machine.start_at(byzantine::VERSION);
        }
        let machine = load(&mut log, &recovered.snapshot, machine)?;
        let SnapshotMetadata { index, term, configuration } = recovered.snapshot.clone();
        let heartbeat = consensus.heartbeat_interval;
        let core = C::recover(now, consensus, persisted_state(recovered)?);
        let announced = core.status().configuration;
        Ok(ActiveReplica {
            id,
            core,
            log,
            machine,
            max_requests: options.max_requests,
            log_reserve: options.log_reserve,
            keep_log_bytes: options.keep_log_bytes,
            stopping: false,
            barrier: StartBarrier::Unknown,
            pending: PendingRequests::starting_from(seed),
            relay_filters: BTreeMap::new(),
            first_led: None,
            relays: Relays::default(),
            proposals: Vec::new(),
            held: BTreeMap::new(),
            outputs: vec![Output::Configuration(announced.clone())],
            known_leader: None,
            configuration: announced,
            applied_term: term,
            applied_configuration: configuration,
            admin: AdminRequests::default(),
            snapshots: Snapshots::starting_from(index, options.snapshot_log_bytes, seed),
            common_snapshots: is_byzantine::<C>()
                .then(|| CommonSnapshots::every(options.snapshot_log_bytes)),
            signing: None,
            received: None,
            installing: None,
            backlog: Backlog::new(options.apply_bytes),
            discard: options.discard,
            divergence: DivergenceDetector::at_every(options.hash_every),
            upgrade: Upgrade::starting_at(now, heartbeat),
            compactor: AutoCompactor::starting_at(now, options.retention),
            lessor: Lessor::default(),
            quota: QuotaGuard::of(options.quota),
            publisher: AttributePublisher::starting_at(now, heartbeat, options.announcement),
            membership: Membership::starting_at(now, heartbeat),
            bugs,
            counters: Counters::default(),
            removed: None,
            samples: Samples::default(),
            stopwatch: options.stopwatch,
            failure: None,
            observations: None,
            reads: VecDeque::new(),
            snapshot_reads,
            recorder: None,
        })
    }

    /// Handles an event. [`finish_turn`](super::Replica::finish_turn) returns the resulting
    /// outputs.
    pub fn handle(&mut self, now: Instant, event: Event<C::Message>) {
        match event {
            Event::Elapsed => self.elapsed(now),
            Event::Disk => self.poll_log(now),
            Event::Peer { from, message } => self.on_peer_message(now, from, message),
            Event::Client { ticket, request, timeout, trace } => {
                self.on_client_request(now, ticket, request, timeout, trace);
            }
            Event::Forget { ticket } => self.forget(ticket),
            Event::Order { ticket, order, timeout } => {
                self.on_admin_request(now, ticket, order, timeout)
            }
            Event::Campaign => self.step(now, Input::Campaign),
            Event::Stop => {
                self.stopping = true;
                self.transfer_before_shutdown(now);
            }
        }
    }

    /// Ends a turn: proposes the clients' writes, lets the log write, and returns the outputs.
    ///
    /// # Errors
    /// After an error the replica must not be used again, and its node must stop.
    pub fn finish_turn(&mut self, now: Instant) -> Result<Vec<Output<C::Message>>, Fatal> {
        self.apply_backlog(now);
        self.maintain_leases(now);
        self.probe_for_restarts();
        self.handle_leader_change(now);
        self.request_barrier(now);
        self.maintain_upgrade(now);
        self.compact_history(now);
        self.maintain_quota_alarm(now);
        self.publish_attributes(now);
        self.maintain_membership(now);
        self.refuse_forged_proposals();
        if !self.proposals.is_empty() {
            let batch = std::mem::take(&mut self.proposals);
            self.step(now, Input::Propose(batch));
        }
        // Proposed entries carry the commit index. If the index advanced in this turn, this step
        // informs the followers that were sent no entries.
        if self.core.next_deadline() == Some(now) {
            self.step(now, Input::Elapsed);
        }
        self.answer_relayed_writes(now);
        self.complete_transfers();
        self.maintain_snapshots(now);
        self.send_signed(now);
        self.log.flush();
        self.reset_apply_budget(now);
        match self.failure.take() {
            Some(fatal) => Err(fatal),
            None => Ok(std::mem::take(&mut self.outputs)),
        }
    }

    /// Time at which the replica needs [`Event::Elapsed`] if no other event comes first.
    pub fn next_deadline(&self) -> Option<Instant> {
        let deadlines = [
            self.core.next_deadline(),
            self.apply_deadline(),
            self.log.next_deadline(),
            self.pending.next_deadline(),
            self.relays.next_deadline(),
            self.admin.next_deadline(),
            self.upgrade_deadline(),
            self.compaction_deadline(),
            self.leases_deadline(),
            self.publish_deadline(),
            self.membership_deadline(),
            self.signing_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    pub fn status(&self) -> ReplicaStatus {
        ReplicaStatus {
            consensus: self.core.status(),
            log: self.log.status(),
            revision: self.machine.revision(),
            keys: self.machine.keys(),
            bytes: self.machine.bytes(),
            compacted_revision: self.machine.compacted_revision(),
            past_bytes: self.machine.past_bytes(),
            size: self.machine.size(),
            leases: self.machine.leases(),
            sessions: self.machine.sessions(),
            state_hash: self.machine.state_hash(),
            machine_applied: self.machine.applied_index(),
            machine_version: self.machine.version(),
            machine_supports: self.machine.supports(),
            last_member: self.machine.cluster_info().last_member(),
            snapshot_index: self.snapshots.newest(),
            snapshot_being_taken: self.snapshots.taking(),
            snapshot_being_installed: self.installing.as_ref().map(SnapshotInstall::index),
            disagreed_at: self.divergence.disagreed_at(),
            repair: None,
            pending_requests: self.pending.count(),
            counters: self.counters,
        }
    }

    pub fn traced(&self) -> Vec<TracedRequest> {
        let traced = |(ticket, pending): (RequestId, &PendingRequest)| {
            let parent = pending.trace?;
            Some(TracedRequest {
                parent,
                own: parent.part_of(self.id, ticket),
                is_write: pending.request.is_write(),
                stage: pending.stage,
            })
        };
        self.pending.traced().filter_map(traced).collect()
    }

    pub fn position(&self) -> CorePosition {
        let Checkpoint { role, term, commit_index, last_index, .. } = self.core.checkpoint();
        CorePosition {
            role,
            term,
            leader: self.core.leader(),
            commit_index,
            last_index,
            snapshot_index: self.snapshots.newest(),
            snapshots_installed: self.counters.snapshots_installed,
            removals: self.counters.removals,
            removed: self.removed,
        }
    }

    pub fn is_learner(&self) -> bool {
        let known = self.machine.cluster_info().member(self.id);
        self.configuration.learners.contains(&self.id) && !known.is_some_and(|it| it.is_enlisted)
    }

    /// Number of log bytes that are guaranteed to fit on the disk.
    pub fn room(&self) -> u64 {
        self.log.room()
    }

    pub fn take_samples(&mut self) -> Samples {
        Samples { writes: self.log.take_times(), ..std::mem::take(&mut self.samples) }
    }

    pub fn end_record(&mut self, now: Instant) {
        if let Some(mut recorder) = self.recorder.take() {
            recorder.end(&self.core, now);
        }
    }

    fn elapsed(&mut self, now: Instant) {
        if self.core.next_deadline().is_some_and(|deadline| deadline <= now) {
            self.step(now, Input::Elapsed);
        }
        if self.log.next_deadline().is_some_and(|deadline| deadline <= now) {
            self.poll_log(now);
        }
        for ticket in self.pending.expired(now) {
            if let Some(pending) = self.pending.remove(ticket) {
                let response = match is_byzantine::<C>() {
                    true => byzantine::timed_out(&pending),
                    false => pending.timed_out(),
                };
                self.answer(pending.origin, response);
            }
        }
        self.expire_admin_requests(now);
    }

    pub(super) fn on_peer_message(
        &mut self,
        now: Instant,
        from: NodeId,
        message: PeerMessage<C::Message>,
    ) {
        if is_byzantine::<C>() && !self.screen(from, &message) {
            return;
        }
        if is_member(&self.configuration, from) {
            self.membership.heard(now, from);
        }
        match message {
            PeerMessage::Consensus(message) => {
                let bytes = C::log_bytes(&message) as u64;
                if bytes > 0 && bytes + self.log_reserve > self.log.room() {
                    // Treat the message as lost. The leader repeats it until there is room.
                    self.counters.dropped_for_space += 1;
                    return;
                }
                self.step(now, Input::Receive { from, message });
            }
            PeerMessage::Relay { ticket, term, request, timeout, trace } => {
                self.on_relay(now, (from, ticket), term, (request, timeout, trace));
            }
            PeerMessage::RelayReply { ticket, response, applied } => {
                self.relay_replied(now, from, ticket, response, applied);
            }
            PeerMessage::StateHash { index, hash } => self.on_state_hash(from, index, hash),
            PeerMessage::Supports { version } => self.on_supported_version(now, from, version),
            PeerMessage::RepairRequest { index, term } => self.on_repair_request(from, index, term),
            PeerMessage::SnapshotRequest { covers, snapshot, offset } => {
                self.on_snapshot_fetch(from, (covers, snapshot, offset));
            }
            // The repair that requested this is complete, or the node has restarted since.
            PeerMessage::RepairReply { .. } | PeerMessage::SnapshotReply { .. } => {}
        }
    }

    pub(super) fn answer(&mut self, origin: pending::Origin, response: Response) {
        self.outputs.push(match origin {
            pending::Origin::Client { ticket } => Output::Reply { ticket, response },
            pending::Origin::Peer { node, ticket } => {
                let applied = (self.core.checkpoint().term, self.machine.applied_index());
                let message = PeerMessage::RelayReply { ticket, response, applied: Some(applied) };
                Output::Send { to: node, message }
            }
            pending::Origin::Itself => return,
        });
    }

    fn forget(&mut self, caller_id: RequestId) {
        if let Some(ticket) = self.pending.of_client(caller_id) {
            self.pending.remove(ticket);
        }
    }
}

/// Loads the state from the snapshot of `mark`. Returns `machine` unchanged if there is no
/// snapshot.
pub(crate) fn load<D: Disk>(
    log: &mut SegmentLog<D>,
    mark: &SnapshotMetadata,
    machine: StateMachine,
) -> Result<StateMachine, LogError> {
    if mark.index == LogIndex(0) {
        return Ok(machine);
    }
    let mut restore = machine.restore();
    log.load_snapshot(mark.index, &mut |part| restore.take(part).map_err(|e| e.to_string()))?;
    let (index, file) = (mark.index, format!("{:020}-{:020}.snap", mark.index.0, mark.term.0));
    let unusable = |what| LogError::DamagedSnapshot { index, file, offset: 0, what };
    match restore.finish() {
        Ok(machine) if machine.applied_index() == index => Ok(machine),
        Ok(machine) => {
            Err(unusable(format!("it holds the state as of {}", machine.applied_index())))
        }
        Err(error) => Err(unusable(error.to_string())),
    }
}

/// Converts the recovered data to the types of the consensus boundary.
fn persisted_state<C: Consensus>(recovered: Recovered) -> Result<PersistedState<C>, LogError> {
    let hard_state = match recovered.hard_state.is_empty() {
        true => C::HardState::default(),
        false => C::HardState::from_bytes(&recovered.hard_state)
            .ok_or(LogError::ForeignHardState { bytes: recovered.hard_state.len() })?,
    };
    Ok(PersistedState {
        hard_state,
        snapshot: recovered.snapshot,
        log_start: recovered.log_start,
        configurations: recovered.configurations,
        term_runs: recovered.term_runs,
        last_index: recovered.last_index,
    })
}
