//! Commands of the replicated log, and their outcomes.

use std::sync::Arc;

use bytes::Bytes;

use super::limits::{STORED_ITEM_BYTES, STORED_LEASE_BYTES};
use super::transaction::KeyValue;
use super::{RequestOp, Transaction, TransactionResult};
use kvraft_types::{LeaseId, LogIndex, NodeId, Revision};

/// Command of the log: an operation, and the client session that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Command {
    /// With a stamp, a retry of the command has no second effect.
    pub session: Option<SessionStamp>,
    pub operation: Operation,
}

/// Session of a command, and the command's number in it (dissertation §6.3).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SessionStamp {
    pub id: SessionId,
    /// Number of the command in its session, from 1.
    pub sequence: u64,
    /// The client has all results up to this number, so replicas may forget them.
    pub acknowledged: u64,
    /// Applied index that the client saw when it opened the session.
    pub opened_at: LogIndex,
}

/// Session id: 128 random bits, drawn by the client; never zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u128);

/// Change to keys, leases, member information or the state machine itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    Put {
        key: Bytes,
        value: Bytes,
    },
    Delete {
        key: Bytes,
    },
    CompareAndSwap {
        key: Bytes,
        expected: Expected,
        value: Bytes,
    },
    /// Raises the state machine to version `to`: see [`version`](super::version). Only the cluster
    /// itself proposes it, never a client.
    RaiseVersion {
        to: u16,
    },
    /// Several operations at one revision, if the comparisons hold. This variant and all below need
    /// version 3.
    Transaction(Transaction),
    /// Allows replicas to drop the history before this revision.
    Compact {
        revision: Revision,
    },
    /// Grants a lease. The proposer draws the id, because replicas must not draw random numbers.
    LeaseGrant {
        id: LeaseId,
        /// Time to live, in seconds.
        ttl: u64,
    },
    /// Ends a lease and deletes every key attached to it. Replicas follow no clock, so a lease ends
    /// only by this command.
    LeaseRevoke {
        id: LeaseId,
    },
    /// Remaining times of leases, from which the next leader continues. Only the cluster itself
    /// proposes it, never a client.
    LeaseCheckpoint(Vec<LeaseCheckpoint>),
    /// Raises or clears an alarm. This variant and all below need version 4.
    Alarm(AlarmUpdate),
    /// Publishes a member's name and client URLs. Only that member proposes it.
    Announce(Announcement),
    /// Marks a learner to become a voter once it has caught up. Only the cluster itself proposes
    /// it.
    Enlist {
        node: NodeId,
    },
}

/// Fault of a member that concerns the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Alarm {
    /// Member named when the alarm was raised. As in etcd, it may be any number.
    pub member: NodeId,
    pub kind: AlarmKind,
}

/// Kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AlarmKind {
    /// The storage quota is exceeded.
    NoSpace = 1,
    /// The replicas' states differ.
    Corrupt = 2,
}

/// Request to raise or clear an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AlarmUpdate {
    pub alarm: Alarm,
    pub is_on: bool,
}

/// Name and client URLs that a member publishes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Announcement {
    pub node: NodeId,
    pub name: String,
    pub client_urls: Vec<String>,
}

impl Operation {
    /// Returns the maximum number of bytes that the operation can add to
    /// [`StateMachine::size`](super::StateMachine::size); zero if it needs no room. For a
    /// transaction, the larger branch counts.
    pub fn cost(&self) -> u64 {
        match self {
            Operation::Put { key, value } | Operation::CompareAndSwap { key, value, .. } => {
                STORED_ITEM_BYTES + (key.len() + value.len()) as u64
            }
            Operation::Transaction(transaction) => transaction.cost(),
            Operation::LeaseGrant { .. } => STORED_LEASE_BYTES,
            _ => 0,
        }
    }
}

impl Transaction {
    fn cost(&self) -> u64 {
        let of_branch = |branch: &[RequestOp]| -> u64 {
            let costs = branch.iter().map(|operation| match operation {
                RequestOp::Put(put) => STORED_ITEM_BYTES + (put.key.len() + put.value.len()) as u64,
                RequestOp::Transaction(inner) => inner.cost(),
                RequestOp::Range(_) | RequestOp::DeleteRange(_) => 0,
            });
            costs.sum()
        };
        of_branch(&self.success).max(of_branch(&self.failure))
    }
}

/// Remaining time of one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaseCheckpoint {
    pub id: LeaseId,
    /// Seconds; 0 means the whole time that was granted.
    pub remaining: u64,
}

/// Condition of a compare-and-swap.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Expected {
    Absent,
    Value(Bytes),
    ModRevision(Revision),
}

/// Result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Outcome {
    /// Revision of the store right after the command.
    pub revision: Revision,
    pub effect: OperationResult,
}

/// Part of an [`Outcome`] that depends on the operation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum OperationResult {
    /// The key was set; `existed` is true if it existed before.
    Put {
        existed: bool,
    },
    /// The key is absent; `existed` is true if it existed before.
    Deleted {
        existed: bool,
    },
    /// The condition of the compare-and-swap held, and the key was set.
    Swapped,
    /// The condition of the compare-and-swap failed; `found` is the current key.
    Unchanged {
        found: Option<KeyValue>,
    },
    /// The state machine was raised to this version.
    Raised {
        version: u16,
    },
    /// Result of a transaction. It is behind a pointer, because copying a session copies it too.
    Transaction(Arc<TransactionResult>),
    Compacted,
    LeaseGranted,
    /// The lease ended, and this many keys were deleted with it.
    LeaseRevoked {
        deleted: u64,
    },
    /// The remaining times of those leases that still exist were recorded.
    LeasesCheckpointed,
    /// The alarm that is raised, or that this command cleared.
    Alarm {
        alarm: Option<Alarm>,
    },
    Announced,
    Enlisted,
    /// The command was not applied.
    Refused(Refusal),
}

/// Reason why a command in the log was not applied; the same on every replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The command needs a newer state machine than the cluster runs.
    #[error("the cluster does not support the command's version")]
    UnknownVersion,
    /// The command cannot be decoded.
    #[error("the command cannot be decoded")]
    Malformed,
    /// The session is gone, so the result of an earlier attempt is unknown.
    #[error("the client's session has expired; an earlier attempt may have taken effect")]
    SessionExpired,
    /// The session has too many writes whose results the client has not acknowledged.
    #[error("too many unacknowledged writes in one session")]
    SessionFull,
    /// The client has acknowledged the result of this write, so it was discarded.
    #[error("the client already acknowledged this result, so it was discarded")]
    StaleSequence,
    /// The revision is no longer in the history.
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// The store has not reached the revision.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    /// A put wants to keep the value or lease of a key that does not exist.
    #[error("key not found")]
    KeyNotFound,
    /// The lease does not exist, or has ended.
    #[error("requested lease not found")]
    LeaseNotFound,
    /// A lease with this ID exists.
    #[error("lease already exists")]
    LeaseExists,
    /// The result of a transaction exceeds the size of an answer.
    #[error("the transaction would answer more than one answer may hold: ask for less at once")]
    ResultTooLarge,
    /// A transaction would visit too many keys.
    #[error("the transaction would visit too many keys: compare, read or delete fewer at once")]
    TooMuchToVisit,
    /// The quota is full.
    #[error("mvcc: database space exceeded")]
    NoSpace,
    /// An alarm says that the replicas differ.
    #[error("corrupt cluster")]
    Corrupt,
    /// There are too many alarms or members.
    #[error("there are too many alarms or members already")]
    TooMany,
}

impl Refusal {
    /// All refusals in the order of their numbers. Snapshots and the state hash contain these
    /// numbers, so they never change.
    pub(super) const NUMBERED: [Refusal; 15] = [
        Refusal::UnknownVersion,
        Refusal::Malformed,
        Refusal::SessionExpired,
        Refusal::SessionFull,
        Refusal::StaleSequence,
        Refusal::Compacted,
        Refusal::FutureRevision,
        Refusal::KeyNotFound,
        Refusal::LeaseNotFound,
        Refusal::LeaseExists,
        Refusal::ResultTooLarge,
        Refusal::TooMuchToVisit,
        Refusal::NoSpace,
        Refusal::Corrupt,
        Refusal::TooMany,
    ];

    pub(super) fn number(self) -> u8 {
        self as u8
    }
}

/// Published information about a member, and its pending promotion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Empty if the member has not announced itself.
    pub name: String,
    pub client_urls: Vec<String>,
    /// True if it is to become a voter once it has caught up.
    pub is_enlisted: bool,
}
