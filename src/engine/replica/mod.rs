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
pub mod deception;
pub mod divergence;
mod effects;
mod latency_samples;
pub mod lease_deadlines;
pub mod lease_keep_alive;
pub mod lessor;
pub mod member_requests;
mod message;
mod observation;
pub mod pending;
pub mod quota;
mod recorder;
pub mod relay;
pub mod repair;
mod repair_decision;
pub mod repair_responder;
mod request;
mod serve;
pub mod snapshot_fetch;
pub mod snapshot_install;
pub mod snapshots;
pub mod start_barrier;
mod status;
#[cfg(test)]
mod tests;
pub mod upgrade;
pub mod witnessed_repair;
pub mod witnesses;

pub(crate) use active::load;
pub(crate) use effects::track_members;
pub use latency_samples::{Samples, Stopwatch};
pub use member_requests::{MemberRefusal, MemberRequest, MemberResult};
pub use message::*;
pub use observation::Observation;
pub use pending::Stage;
pub use recorder::Recorder;
pub use request::*;
pub use status::*;

use crate::kv::{Announcement, StateMachine, StateMachineOptions};
use crate::quota::Quota;
use crate::retention::Retention;
use crate::storage::{DamagedEntry, Disk, Identity, LogError, LogOptions, SegmentLog, TornTail};
use active::ActiveReplica;
use byzantine::Signing;
use kvraft_consensus::known_bugs::EnabledBug;
use kvraft_consensus::types::{ClusterId, Instant, LeaseId, LogIndex, NodeId, Revision, Term};
use kvraft_consensus::{Config, Configuration, Consensus, GroupCommit};
use repair::RepairingReplica;

/// Settings that a replica gets at its start.
#[derive(Clone, Debug)]
pub struct Options {
    pub cluster: ClusterId,
    pub consensus: Config,
    pub log: LogOptions,
    /// Maximum number of requests in flight, from local clients and from relaying nodes. Further
    /// requests are refused as busy.
    pub max_requests: usize,
    /// Log space in bytes that clients' writes must leave free for votes, no-ops and
    /// configurations, which keep the cluster running.
    pub log_reserve: u64,
    /// Approximate size in bytes of the commands between two snapshots: see [`snapshots`].
    pub snapshot_log_bytes: u64,
    /// Approximate limit in bytes for the log that is kept before the newest snapshot, for
    /// followers that are slightly behind. If the snapshot is larger, its size is the limit: see
    /// [`snapshots`].
    pub keep_log_bytes: u64,
    /// Maximum size in bytes of the committed entries that one turn applies, unless the first entry
    /// is larger: see [`apply`].
    pub apply_bytes: usize,
    /// Number of entries between two comparisons of the replicas' states; zero disables them. All
    /// members must use the same value: see [`divergence`].
    pub hash_every: u64,
    /// Amount of history that is kept: see [`auto_compaction`].
    pub retention: Retention,
    /// Limit for the stored data: see [`quota`].
    pub quota: Quota,
    /// Name and client URLs that this replica publishes: see [`attribute_publisher`]. `None`
    /// publishes nothing.
    pub announcement: Option<Announcement>,
    /// Settings of the state machine.
    pub machine: StateMachineOptions,
    /// Clock that measures work and limits the time a turn spends applying entries. Simulations
    /// have none.
    pub stopwatch: Option<Stopwatch>,
    /// Drops a state that is no longer needed. Dropping millions of keys takes longer than a turn
    /// may last.
    pub discard: fn(StateMachine),
}

impl Options {
    /// Returns the default options for a member of `cluster` with the given consensus settings.
    pub fn new(cluster: ClusterId, consensus: Config) -> Options {
        Options {
            cluster,
            consensus,
            log: LogOptions::default(),
            max_requests: 16_384,
            log_reserve: 64 << 10,
            snapshot_log_bytes: 64 << 20,
            keep_log_bytes: 64 << 20,
            apply_bytes: 128 << 10,
            hash_every: 1024,
            retention: Retention::default(),
            quota: Quota::default(),
            announcement: None,
            machine: StateMachineOptions::default(),
            stopwatch: None,
            discard: drop,
        }
    }

    /// Returns the same options with `bugs` enabled in all components, for the simulator.
    pub fn with_bugs(mut self, bugs: EnabledBug) -> Options {
        self.consensus.bugs = bugs;
        self.log.bugs = bugs;
        self.machine.bugs = bugs;
        self
    }
}

/// Result of opening the log at the start.
#[derive(Clone, Debug)]
pub struct OpenReport {
    pub last_index: LogIndex,
    /// Write that the last stop interrupted. It was removed, and had never been acknowledged.
    pub tear: Option<TornTail>,
    /// Entries that cannot be read. The replica [repairs](repair) them before it takes part.
    pub damaged: Vec<DamagedEntry>,
}

/// Reason to stop the node at once, because going on could break a guarantee.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    #[error("the log failed: {0}")]
    Log(#[from] LogError),
    #[error(
        "the cluster raised its state machine to version {to}, but this program supports only \
         versions up to {supports}: start this node with a newer program"
    )]
    Outgrown { to: u16, supports: u16 },
    #[error(
        "at index {index} this node's state has the hash {own:032x}, but a majority of the voters \
         has {majority:032x}: this node has diverged. Keep its directory for investigation, and \
         add the node again without its data, under a new id"
    )]
    Diverged { index: LogIndex, own: u128, majority: u128 },
    #[error(
        "the received snapshot of index {index} cannot be installed: {why}. This machine's disk \
         or memory may be faulty; if both are sound, start the node again"
    )]
    Snapshot { index: LogIndex, why: String },
}

/// One replica of one Raft group.
pub struct Replica<C: Consensus, D: Disk> {
    phase: ReplicaPhase<C, D>,
    /// The replica failed, and its state must not be read.
    has_failed: bool,
    /// A checker observes the replica's changes.
    is_observed: bool,
    /// Recorder and signer that wait for the core to exist.
    recorder: Option<Box<dyn Recorder<C>>>,
    signing: Option<Signing<C>>,
    version_limit: u16,
}

/// Lifecycle phase of a replica.
enum ReplicaPhase<C: Consensus, D: Disk> {
    /// The log is damaged, and the replica takes no part in the cluster.
    Repairing(Box<RepairingReplica<C, D>>),
    Running(Box<ActiveReplica<C, D>>),
    /// The replica failed while it switched from repairing to running.
    Failed,
}

impl<C: Consensus, D: Disk> Replica<C, D> {
    /// Opens a replica from the data on `disk`.
    ///
    /// # Errors
    /// Returns the errors of [`SegmentLog::open_damaged`]: the disk is not initialised, belongs to
    /// another node, or has damage that peers cannot repair.
    pub fn open(now: Instant, options: Options, disk: D) -> Result<(Self, OpenReport), LogError> {
        let identity = Identity { cluster: options.cluster, node: options.consensus.id };
        let (mut log, mut recovered, is_damaged) =
            SegmentLog::open_damaged(disk, identity, options.log.clone())?;
        let damaged = log.damaged();
        // All entries are intact, so the log heals without its peers.
        if is_damaged && damaged.is_empty() {
            (log, recovered) = log.heal()?;
        }
        let (last_index, tear) = (recovered.last_index, recovered.tear.clone());
        let phase = match damaged.is_empty() {
            true => {
                ReplicaPhase::Running(Box::new(ActiveReplica::start(now, options, log, recovered)?))
            }
            false => ReplicaPhase::Repairing(Box::new(RepairingReplica::begin(
                now, options, log, recovered,
            )?)),
        };
        let replica = Replica {
            phase,
            has_failed: false,
            is_observed: false,
            recorder: None,
            signing: None,
            version_limit: u16::MAX,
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
                running.recorder = self.recorder.take();
                running.signing = self.signing.take();
                running.upgrade.limit = self.version_limit;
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
        self.running()?.core.group_commit()
    }

    /// Keeps the cluster from raising its state machine above `version`: see [`upgrade`].
    pub fn hold_version(&mut self, version: u16) {
        self.version_limit = version;
        if let Some(running) = self.running_mut() {
            running.upgrade.limit = version;
        }
    }

    /// Returns the last configuration that was applied, and so is committed.
    pub fn applied_configuration(&self) -> Option<&Configuration> {
        self.running().map(|running| &running.applied_configuration)
    }

    /// Term of the last entry that was applied.
    pub fn applied_term(&self) -> Term {
        self.running().map_or(Term(0), |running| running.applied_term)
    }

    /// Returns the term of an entry in the log, or zero if it is compacted.
    pub(crate) fn term_at(&self, index: LogIndex) -> Term {
        let runs = self.running().map(|running| running.log.terms().1).unwrap_or_default();
        runs.iter().rfind(|(first, _)| *first <= index).map_or(Term(0), |(_, term)| *term)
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
        Some(look(&running.machine))
    }

    /// Current leader as known to this replica.
    pub fn leader(&self) -> Option<NodeId> {
        self.running()?.core.leader()
    }

    pub fn term(&self) -> Term {
        self.running().map_or(Term(0), |running| running.core.checkpoint().term)
    }

    /// Returns the revision of the state and the IDs of all leases. The leader sorts them by time
    /// of expiry, other replicas by ID.
    pub fn leases(&self) -> (Revision, Vec<LeaseId>) {
        self.running().map(ActiveReplica::leases).unwrap_or_default()
    }

    fn running(&self) -> Option<&ActiveReplica<C, D>> {
        if let ReplicaPhase::Running(running) = &self.phase { Some(running) } else { None }
    }

    fn running_mut(&mut self) -> Option<&mut ActiveReplica<C, D>> {
        if let ReplicaPhase::Running(running) = &mut self.phase { Some(running) } else { None }
    }

    /// True if the log is damaged. The replica takes no part until the log is repaired.
    pub fn is_repairing(&self) -> bool {
        matches!(self.phase, ReplicaPhase::Repairing(_))
    }

    /// Number of log bytes that are guaranteed to fit on the disk.
    pub fn room(&self) -> u64 {
        self.running().map_or(0, ActiveReplica::room)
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
            ReplicaPhase::Running(running) => running.recorder = Some(recorder),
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
