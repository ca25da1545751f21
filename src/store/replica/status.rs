//! Status of a replica for other components.

use super::Replica;
use super::pending::Stage;
use kvraft_core_api::{self as consensus, Consensus, Role};
use kvraft_storage::{DamagedEntry, Disk, LogStatus, TornTail};
use kvraft_types::{LeaseId, LogIndex, NodeId, Revision, Term, TraceContext};

/// Counters since the start of the replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Writes appended to the log here.
    pub proposals_accepted: u64,
    /// Writes refused by the core, because it does not lead or is busy.
    pub proposals_refused: u64,
    /// Requests forwarded to a leader.
    pub forwarded: u64,
    /// Retries that wait for an entry that is already in the log.
    pub retries_waiting: u64,
    /// Entries applied to the state machine.
    pub entries_applied: u64,
    /// Messages dropped because the disk has no room for their entries.
    pub dropped_for_space: u64,
    /// Number of times that entries were removed because they conflicted with the leader's log.
    pub removals: u64,
    /// Messages that no correct member sends.
    pub peers_rejected: u64,
    /// Snapshots taken here that are durable.
    pub snapshots_taken: u64,
    /// Snapshots that could not be taken, and received snapshots that were rejected.
    pub snapshots_failed: u64,
    /// Snapshots received and installed.
    pub snapshots_installed: u64,
    /// Grants and revocations of leases applied here.
    pub leases_granted: u64,
    pub leases_revoked: u64,
    /// Keep-alives that this replica acknowledged as leader, and expired leases that it revoked.
    pub leases_renewed: u64,
    pub leases_expired: u64,
}

/// Position of a replica in the history of its group. It is cheap to read after every turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CorePosition {
    pub role: Role,
    pub term: Term,
    /// Current leader, if known.
    pub leader: Option<NodeId>,
    pub commit_index: LogIndex,
    pub last_index: LogIndex,
    /// Last entry that the newest snapshot covers; zero without one.
    pub snapshot_index: LogIndex,
    /// Snapshots received and installed since the start.
    pub snapshots_installed: u64,
    /// Number of times that entries were removed because they conflicted with the leader's log, and
    /// the first and last entry of the latest removal.
    pub removals: u64,
    pub removed: Option<(LogIndex, LogIndex)>,
}

/// Traced request in flight, and its progress on this replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TracedRequest {
    /// Trace context of the sender: a client or another node.
    pub parent: TraceContext,
    /// Trace context of this replica.
    pub own: TraceContext,
    pub is_write: bool,
    pub stage: Stage,
}

/// Status of a replica.
#[derive(Clone, Debug)]
pub struct ReplicaStatus {
    pub consensus: consensus::Status,
    pub log: LogStatus,
    pub revision: Revision,
    pub keys: u64,
    /// Bytes of keys and values in the state machine.
    pub bytes: u64,
    /// Revision before which the history can be neither read nor watched; zero if all of it is
    /// available.
    pub compacted_revision: Revision,
    /// Bytes of keys and values that only reads of old revisions need.
    pub past_bytes: u64,
    /// Size of the stored data as counted by the quota.
    pub size: u64,
    pub leases: u64,
    pub sessions: u64,
    pub state_hash: u128,
    /// Last entry that the state machine has applied. It is behind the core's applied index while a
    /// snapshot is being installed.
    pub machine_applied: LogIndex,
    /// Active version of the state machine, and the newest version that this program supports.
    pub machine_version: u16,
    pub machine_supports: u16,
    /// Highest ID that a member ever had, as known to the state machine.
    pub last_member: NodeId,
    /// Last entry that a snapshot on this replica covers; zero without one.
    pub snapshot_index: LogIndex,
    /// Index of the snapshot that is being taken.
    pub snapshot_being_taken: Option<LogIndex>,
    /// Index of the received snapshot that is being installed.
    pub snapshot_being_installed: Option<LogIndex>,
    /// Index at which the replicas' states differed and none had a majority. This raises an alarm,
    /// and writes are refused.
    pub disagreed_at: Option<LogIndex>,
    /// Progress of the repair, if the log is damaged. The replica takes no part until the repair is
    /// complete.
    pub repair: Option<RepairStatus>,
    /// Last entry that a recovery from the files of this replica alone would keep.
    pub recoverable_end: (Term, LogIndex),
    pub pending_requests: usize,
    pub counters: Counters,
}

/// Progress of a repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairStatus {
    /// Number of missing entries, and the first of them.
    pub missing: usize,
    pub first: LogIndex,
    /// Description of the repair's state for operators.
    pub waits_for: String,
}

impl<C: Consensus, D: Disk> Replica<C, D> {
    /// Returns the end of each lease if this replica leads, so that another thread can sort them.
    pub fn lease_ends(&self) -> Option<Vec<(std::time::Duration, LeaseId)>> {
        self.running()?.router.lessor.deadlines.as_ref().map(|deadlines| deadlines.ends())
    }

    /// Returns the numbers of log segments begun and deleted since the start.
    pub fn segment_turnover(&self) -> (u64, u64) {
        self.running().map(|running| running.log.segment_turnover()).unwrap_or_default()
    }
}

impl ReplicaStatus {
    /// Returns the status of a replica that has no core and no state.
    pub fn nothing() -> ReplicaStatus {
        ReplicaStatus {
            consensus: consensus::Status::default(),
            log: LogStatus::default(),
            revision: Revision(0),
            keys: 0,
            bytes: 0,
            compacted_revision: Revision(0),
            past_bytes: 0,
            size: 0,
            leases: 0,
            sessions: 0,
            state_hash: 0,
            machine_applied: LogIndex(0),
            machine_version: 0,
            machine_supports: 0,
            last_member: NodeId(0),
            snapshot_index: LogIndex(0),
            snapshot_being_taken: None,
            snapshot_being_installed: None,
            disagreed_at: None,
            repair: None,
            recoverable_end: (Term(0), LogIndex(0)),
            pending_requests: 0,
            counters: Counters::default(),
        }
    }
}

/// Result of opening the log at the start.
#[derive(Clone, Debug)]
pub struct OpenReport {
    pub last_index: LogIndex,
    /// Write that the last stop interrupted. It was removed, and had never been acknowledged.
    pub tear: Option<TornTail>,
    /// Entries that cannot be read. The replica [repairs](crate::repair) them before it takes part.
    pub damaged: Vec<DamagedEntry>,
}
