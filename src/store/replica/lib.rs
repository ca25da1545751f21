//! A replica: consensus, log and state machine composed into one deterministic value.
//!
//! A driver passes events in ([`Event`]) and carries out the outputs ([`Output`]), as the replica
//! itself does with the consensus core inside it. The replica accesses only the disk directly,
//! through the [`Disk`] trait. A node adds sockets and a clock; the simulator adds a virtual
//! network and virtual time. Both run the same code.
//!
//! ```text
//!        Event                                                        Output
//!   Client ───► requests (pending) ──Propose, Read──► core ──Send───► (after the disk) ──► Send
//!   Peer ─────────────────────Receive────────────────►  │
//!   Disk ───► log ──────────Persisted, LogRead───────►  ├──Persist─► log
//!                                                       ├──Apply───► machine ──► Reply
//!                                                       └──ServeRead──► machine ──► Reply
//! ```
//!
//! # Parts
//! `active` coordinates the parts, each of which owns its state and acts through the shared
//! `context`. `router` passes each request to its part.
//!
//! # Turns
//! The driver passes in all waiting events, then calls [`Replica::finish_turn`]. The proposals of a
//! turn reach the core as one batch and the log as one group. Under load, one message per follower
//! and one fdatasync therefore carry the writes of many clients.
//!
//! # Requests
//! A follower forwards its clients' requests to the leader over the same links as all other
//! messages. [`pending`] defines the response to a client if that fails.

mod active;
pub mod admin;
mod admission;
pub mod apply;
pub mod attribute_publisher;
pub mod auto_compaction;
pub mod byzantine;
pub mod common_snapshots;
mod context;
mod core_driver;
pub mod deception;
pub mod divergence;
pub mod forward;
mod forward_filter;
pub mod hosts;
mod latency_samples;
pub mod lease_deadlines;
pub mod lease_keep_alive;
pub mod lessor;
pub mod log_rewrite;
pub mod member_requests;
mod message;
mod observation;
mod options;
pub mod pending;
mod quorum_guard;
pub mod quota;
mod recent_responses;
pub mod record;
mod recorder;
pub mod repair;
mod repair_decision;
pub mod repair_responder;
mod result_window;
mod router;
mod snapshot_check;
pub mod snapshot_fetch;
pub mod snapshot_install;
mod snapshot_notice;
pub mod snapshots;
pub mod start_barrier;
mod status;
mod sweeper;
#[cfg(test)]
mod tests;
pub mod transport;
pub mod upgrade;
pub mod witnessed_repair;

pub use latency_samples::{Samples, Stopwatch};
pub use message::*;
pub use observation::Observation;
pub use options::Options;
pub use pending::Stage;
pub use recorder::Recorder;
pub use snapshot_notice::{Replacement, SnapshotNotice};
pub use status::*;

use std::collections::BTreeMap;

use active::ActiveReplica;
use context::Context;
use kvraft_core_api::speed::Speed;
use kvraft_core_api::{Configuration, Consensus, GroupCommit, Signer, Timeouts};
use kvraft_kv::StateMachine;
use kvraft_storage::lost_end::{self, OpenedLog};
use kvraft_storage::{Disk, Identity, LogError, Recovered, SegmentLog, snapshot_repair};
use kvraft_types::limits::Limits;
use kvraft_types::{Instant, LeaseId, LogIndex, NodeId, Revision, Term};
use repair::RepairingReplica;

/// One replica of one Raft group.
pub struct Replica<C: Consensus, D: Disk> {
    phase: ReplicaPhase<C, D>,
    /// The replica failed, and its state must not be read.
    has_failed: bool,
    /// A checker observes the replica's changes.
    is_observed: bool,
    /// Recorder and signer that wait for the core to exist.
    recorder: Option<Box<dyn Recorder<C>>>,
    signer: Option<Box<dyn Signer<C>>>,
    version_limit: u16,
    limits: Limits,
    adapts_timeouts: bool,
}

/// Lifecycle phase of a replica.
enum ReplicaPhase<C: Consensus, D: Disk> {
    /// The log or its snapshot is damaged, and the replica takes no part in the cluster.
    Repairing(Box<RepairingReplica<C, D>>),
    Running(Box<ActiveReplica<C, D>>),
    /// The replica failed while it switched from repairing to running.
    Failed,
}

impl<C: Consensus, D: Disk> ReplicaPhase<C, D> {
    /// Returns the first phase of a replica whose log is intact. Its snapshot may not be.
    fn start(
        now: Instant,
        options: Options,
        mut log: SegmentLog<D>,
        recovered: Recovered,
    ) -> Result<Self, LogError> {
        let mut cx = Context::new(now, options);
        match snapshot_install::load(&mut log, &recovered.snapshot, &mut cx.state) {
            Ok(()) => Ok(Self::Running(Box::new(ActiveReplica::start(cx, log, recovered)?))),
            Err(_) if snapshot_repair::damage(&log, recovered.snapshot.index).is_some() => {
                Self::repair(now, cx.options, log, recovered, None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the first phase of a replica with damaged data. It may need no peer.
    fn repair(
        now: Instant,
        options: Options,
        log: SegmentLog<D>,
        recovered: Recovered,
        lost_end: Option<LogError>,
    ) -> Result<Self, LogError> {
        let repairing = RepairingReplica::begin_with(now, options, log, recovered, lost_end)?;
        Ok(match repairing.is_whole() {
            true => Self::Running(Box::new(repairing.finish(now)?)),
            false => Self::Repairing(Box::new(repairing)),
        })
    }
}

impl<C: Consensus, D: Disk> Replica<C, D> {
    /// Opens a replica from the data on `disk`.
    ///
    /// # Errors
    /// Returns the errors of [`SegmentLog::open_damaged`]: the disk is not initialised, belongs to
    /// another node, or has damage that peers cannot repair.
    pub fn open(now: Instant, options: Options, disk: D) -> Result<(Self, OpenReport), LogError> {
        let identity = Identity { cluster: options.cluster, node: options.consensus.id };
        let OpenedLog { log, recovered, is_damaged, lost_end } =
            lost_end::open(disk, identity, options.log.clone())?;
        let damaged = log.damaged();
        let (last_index, tear) = (recovered.last_index, recovered.tear.clone());
        let phase = match is_damaged {
            true => ReplicaPhase::repair(now, options, log, recovered, lost_end)?,
            false => ReplicaPhase::start(now, options, log, recovered)?,
        };
        let replica = Replica {
            phase,
            has_failed: false,
            is_observed: false,
            recorder: None,
            signer: None,
            version_limit: u16::MAX,
            limits: Limits::DEFAULT,
            adapts_timeouts: false,
        };
        Ok((replica, OpenReport { last_index, tear, damaged }))
    }

    /// Handles an event. [`Replica::finish_turn`] returns the resulting outputs.
    pub fn handle(&mut self, now: Instant, event: Event<C::Message>) {
        match &mut self.phase {
            ReplicaPhase::Running(running) => running.handle(now, event),
            ReplicaPhase::Repairing(repairing) => repairing.handle(now, event),
            ReplicaPhase::Failed => {}
        }
    }

    /// Ends a turn: proposes the clients' writes, lets the log write, and returns the outputs.
    ///
    /// # Errors
    /// After an error the replica must not be used again, and its node must stop.
    pub fn finish_turn(&mut self, now: Instant) -> Result<Vec<Output<C::Message>>, Fatal> {
        let mut outputs = match &mut self.phase {
            ReplicaPhase::Running(running) => {
                let outputs = running.finish_turn(now);
                self.has_failed |= outputs.is_err();
                return outputs;
            }
            ReplicaPhase::Repairing(repairing) => repairing.finish_turn(now)?,
            ReplicaPhase::Failed => return Ok(Vec::new()),
        };
        self.phase = match std::mem::replace(&mut self.phase, ReplicaPhase::Failed) {
            ReplicaPhase::Repairing(repairing) if repairing.is_whole() => {
                let mut running = repairing.take_part(now)?;
                if self.is_observed {
                    running.observe();
                }
                if self.adapts_timeouts {
                    running.driver.core.adapt_timeouts(now);
                }
                running.driver.recorder = self.recorder.take();
                running.driver.signer = self.signer.take();
                running.upgrade.limit = self.version_limit;
                running.cx.limits = self.limits;
                outputs.extend(running.finish_turn(now)?);
                ReplicaPhase::Running(Box::new(running))
            }
            phase => phase,
        };
        Ok(outputs)
    }

    /// Time at which the replica needs [`Event::Elapsed`] if no other event comes first.
    pub fn next_deadline(&self) -> Option<Instant> {
        match &self.phase {
            ReplicaPhase::Running(running) => running.next_deadline(),
            ReplicaPhase::Repairing(repairing) => repairing.next_deadline(),
            ReplicaPhase::Failed => None,
        }
    }

    pub fn status(&self) -> ReplicaStatus {
        match &self.phase {
            ReplicaPhase::Running(running) => running.status(),
            ReplicaPhase::Repairing(repairing) => repairing.status(),
            ReplicaPhase::Failed => ReplicaStatus::nothing(),
        }
    }

    /// Commit index of the cluster as known to this replica; `None` while it
    /// [repairs](Replica::is_repairing) its log, or if the repair has failed.
    pub fn group_commit(&self) -> Option<GroupCommit> {
        self.running()?.core().group_commit()
    }

    /// Keeps the cluster from raising its state machine above `version`: see [`upgrade`].
    pub fn hold_version(&mut self, version: u16) {
        self.version_limit = version;
        if let Some(running) = self.running_mut() {
            running.upgrade.limit = version;
        }
    }

    /// Sets the limits for which [`Options`] has no field.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
        if let Some(running) = self.running_mut() {
            running.cx.limits = limits;
        }
    }

    /// Returns the last configuration that was applied, and so is committed.
    pub fn applied_configuration(&self) -> Option<&Configuration> {
        self.running().map(|running| &running.cx.state.configuration)
    }

    /// Term of the last entry that was applied.
    pub fn applied_term(&self) -> Term {
        self.running().map_or(Term(0), |running| running.cx.state.term)
    }

    /// Returns the traced requests that are in flight here.
    pub fn traced(&self) -> Vec<TracedRequest> {
        self.running().map(ActiveReplica::traced).unwrap_or_default()
    }

    /// Current role, term and log position; `None` while the replica
    /// [repairs](Replica::is_repairing) its log, or if the repair has failed.
    pub fn position(&self) -> Option<CorePosition> {
        self.running().map(ActiveReplica::position)
    }

    /// True if this replica is a learner and is to remain one.
    pub fn is_learner(&self) -> bool {
        self.running().is_some_and(ActiveReplica::is_learner)
    }

    /// Runs `look` on the local state, which may be stale. Returns `None` if there is no reliable
    /// state.
    pub fn with_state<T>(&self, look: impl FnOnce(&StateMachine) -> T) -> Option<T> {
        let running = self.running().filter(|_| !self.has_failed)?;
        Some(look(running.machine()))
    }

    /// Current leader as known to this replica.
    pub fn leader(&self) -> Option<NodeId> {
        self.running()?.cx.leader
    }

    pub fn term(&self) -> Term {
        self.running().map_or(Term(0), |running| running.cx.term)
    }

    /// Returns the revision of the state and the IDs of all leases. The leader sorts them by time
    /// of expiry, other replicas by ID.
    pub fn leases(&self) -> (Revision, Vec<LeaseId>) {
        self.running().map(ActiveReplica::leases).unwrap_or_default()
    }

    /// Completes the bookkeeping for up to `keys` keys of deleted ranges
    /// ([`StateMachine::finish_deletions`](kvraft_kv::StateMachine::finish_deletions)). Returns
    /// true if no work is left. Until then the state has no hash, and watches wait. A node calls
    /// this between turns.
    pub fn finish_deletions(&mut self, keys: usize) -> bool {
        self.running_mut().is_none_or(|running| running.cx.state.finish_deletions(keys))
    }

    /// Sets the holder of this member's keys. A core whose members may lie needs one before its
    /// first event. Without it, the replica signs nothing and refuses all messages of its peers.
    pub fn set_signer(&mut self, signer: Option<Box<dyn Signer<C>>>) {
        match self.running_mut() {
            Some(running) => running.driver.signer = signer,
            None => self.signer = signer,
        }
    }

    /// True if committed entries wait for the next turn. The driver should start it as soon as it
    /// has handled other events.
    pub fn has_more_to_apply(&self) -> bool {
        self.running().is_some_and(|running| running.apply_deadline().is_some())
    }

    fn running(&self) -> Option<&ActiveReplica<C, D>> {
        if let ReplicaPhase::Running(running) = &self.phase { Some(running) } else { None }
    }

    fn running_mut(&mut self) -> Option<&mut ActiveReplica<C, D>> {
        if let ReplicaPhase::Running(running) = &mut self.phase { Some(running) } else { None }
    }

    /// True if the log or its snapshot is damaged. The replica takes no part until it is repaired.
    pub fn is_repairing(&self) -> bool {
        matches!(self.phase, ReplicaPhase::Repairing(_))
    }

    /// True if this replica is still handing over its leadership before it stops.
    pub fn is_handing_over(&self) -> bool {
        self.running().is_some_and(ActiveReplica::is_handing_over)
    }

    /// Returns the samples collected since the last call.
    pub fn take_samples(&mut self) -> Samples {
        self.running_mut().map(ActiveReplica::take_samples).unwrap_or_default()
    }

    /// Starts to record changes for a checker.
    pub fn observe(&mut self) {
        self.is_observed = true;
        if let Some(running) = self.running_mut() {
            running.observe();
        }
    }

    /// Returns the changes recorded since the last call.
    pub fn take_observations(&mut self) -> Vec<Observation<C>> {
        self.running_mut().map(ActiveReplica::take_observations).unwrap_or_default()
    }

    /// Starts to record the inputs of the core.
    pub fn record(&mut self, recorder: Box<dyn Recorder<C>>) {
        match &mut self.phase {
            ReplicaPhase::Running(running) => running.driver.recorder = Some(recorder),
            ReplicaPhase::Repairing(_) | ReplicaPhase::Failed => self.recorder = Some(recorder),
        }
    }

    /// Ends the recording cleanly. The core must get no input after this call.
    pub fn end_record(&mut self, now: Instant) {
        if let Some(running) = self.running_mut() {
            running.end_record(now);
        }
    }

    /// Returns the consensus core, for a checker.
    ///
    /// # Panics
    /// Panics while the replica [repairs](Replica::is_repairing) its log, because it has no core
    /// then.
    pub fn core(&self) -> &C {
        self.running().map(ActiveReplica::core).expect("a replica that repairs its log has no core")
    }

    /// Returns the state machine; `None` while the replica [repairs](Replica::is_repairing) its
    /// log, or if the repair has failed.
    pub fn state(&self) -> Option<&StateMachine> {
        self.running().map(ActiveReplica::machine)
    }

    /// Returns the state machine, for a checker.
    ///
    /// # Panics
    /// Panics under the same condition as [`Replica::core`].
    pub fn machine(&self) -> &StateMachine {
        self.state().expect("a replica that repairs its log has no state")
    }
}

/// Methods for the node and the simulator.
impl<C: Consensus, D: Disk> Replica<C, D> {
    /// Lets the core of the replica [adapt its timeouts](Consensus::adapt_timeouts). The call must
    /// come before the first event.
    pub fn adapt_timeouts(&mut self) {
        self.adapts_timeouts = true;
        if let Some(running) = self.running_mut() {
            running.driver.core.adapt_timeouts(running.cx.now);
        }
    }

    /// Makes the replica refuse writes that would take its stored size beyond `bytes`.
    pub fn set_capacity(&mut self, bytes: u64) {
        if let Some(running) = self.running_mut() {
            running.router.quota.pressure.capacity = Some(bytes);
        }
    }

    /// Returns the puts that the replica refuses because of that limit.
    pub fn memory_shortage(&self) -> Option<quota::MemoryShortage> {
        self.running().and_then(|running| running.router.quota.memory_shortage(&running.cx))
    }

    /// Returns the current timeouts of the core, if it adapts them.
    pub fn timeouts(&self) -> Option<Timeouts> {
        self.running()?.core().timeouts()
    }

    /// Returns the speed of the core, if it measures that.
    pub fn speed(&self) -> Option<Speed> {
        self.running().and_then(|running| running.core().speed(running.cx.now))
    }

    /// Returns the number of turns that each member has missed, if the members propose in turn.
    pub fn missed_turns(&self) -> BTreeMap<NodeId, u64> {
        self.running().map(|running| running.core().status().missed_turns).unwrap_or_default()
    }

    /// True if clients may be served from the local state of the replica.
    pub fn has_passed_barrier(&self) -> bool {
        self.running().is_some_and(|running| running.router.barrier.is_passed(&running.cx))
    }

    /// True until a replica whose log has lost its end may vote again.
    pub fn is_recovering(&self) -> bool {
        match &self.phase {
            ReplicaPhase::Running(running) => running.core().recovering().is_some(),
            ReplicaPhase::Repairing(repairing) => repairing.lost_end.is_some(),
            ReplicaPhase::Failed => false,
        }
    }

    /// Returns the reports about damaged snapshots since the last call.
    pub fn take_snapshot_notices(&mut self) -> Vec<SnapshotNotice> {
        match &mut self.phase {
            ReplicaPhase::Running(running) => running.cx.notices.take(),
            ReplicaPhase::Repairing(repairing) => repairing.notices.take(),
            ReplicaPhase::Failed => Vec::new(),
        }
    }

    /// Returns the term of an entry in the log, or zero if it is compacted.
    pub fn term_at(&self, index: LogIndex) -> Term {
        let runs = self.running().map(|running| running.log.terms().1).unwrap_or_default();
        runs.iter().rfind(|(first, _)| *first <= index).map_or(Term(0), |(_, term)| *term)
    }
}
