//! Data types of a history.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::log::Log;

/// Position in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryPosition {
    /// Number of the line, from 1. It determines the order of events.
    pub line: u64,
    /// Time in nanoseconds, for readers and for the lifetime of leases.
    pub time: Option<u64>,
}

/// Kind of object that has a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyKind {
    /// Key of the store. A lock is a key, too.
    Data,
    Lease,
    /// Watched range: one key, or all keys with this prefix.
    Watched {
        prefix: bool,
    },
}

/// Object that operations refer to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub kind: KeyKind,
    pub name: String,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            KeyKind::Data => write!(f, "{}", self.name),
            KeyKind::Lease => write!(f, "lease {}", self.name),
            KeyKind::Watched { prefix: false } => write!(f, "watch of {}", self.name),
            KeyKind::Watched { prefix: true } => write!(f, "watch of {}*", self.name),
        }
    }
}

/// Step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// Index in [`History::keys`].
    pub key: usize,
    pub deed: TxnAction,
}

/// Action of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnAction {
    /// Requires this value before the transaction. Otherwise, nothing takes effect.
    Check(Option<Bytes>),
    Read,
    Write(Bytes),
    Append(Bytes),
    Delete,
}

impl TxnAction {
    /// Returns the name in the file format.
    pub fn name(&self) -> &'static str {
        match self {
            TxnAction::Check(_) => "check",
            TxnAction::Read => "read",
            TxnAction::Write(_) => "write",
            TxnAction::Append(_) => "append",
            TxnAction::Delete => "delete",
        }
    }
}

/// Request of a client. A value of `None` means absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    Read,
    Write(Bytes),
    Cas {
        old: Option<Bytes>,
        new: Option<Bytes>,
    },
    Append(Bytes),
    Delete,
    Txn(Vec<Step>),
    /// Requests a lease with this lifetime after its grant and after each keep-alive.
    Grant(Duration),
    KeepAlive,
    Revoke,
    /// Acquires the lock for this holder.
    Acquire(Bytes),
    Release(Bytes),
    /// Requests the changes from this revision on.
    Watch {
        from: u64,
    },
}

/// Change that a watch received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub revision: u64,
    pub key: usize,
    /// `None` if the key was deleted.
    pub value: Option<Bytes>,
}

/// Result of a successful operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    Nothing,
    /// Value that a read returned.
    Value(Option<Bytes>),
    /// Values that the reads of a transaction returned, in their order.
    Values(Vec<Option<Bytes>>),
    /// Lifetime of the lease.
    Life(Duration),
    /// All changes that a watch received up to a revision.
    Changes {
        changes: Vec<Change>,
        upto: u64,
    },
}

/// Outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The operation succeeded.
    Ok {
        found: Found,
        rev: Option<u64>,
    },
    /// An expected value was not present.
    Mismatch,
    /// The operation certainly had no effect.
    Failed,
    Unknown,
}

/// Operation from its call to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    pub process: u64,
    pub node: Option<u64>,
    /// Index in [`History::keys`]; for a transaction, that of its first step.
    pub key: usize,
    /// Lease that the written key is attached to, as an index among the keys.
    pub lease: Option<usize>,
    pub call: Call,
    pub called: HistoryPosition,
    pub outcome: Outcome,
    /// `None` if the operation was in progress when the history ended.
    pub ended: Option<HistoryPosition>,
}

impl Call {
    /// Returns the name in the file format.
    pub fn name(&self) -> &'static str {
        match self {
            Call::Read => "read",
            Call::Write(_) => "write",
            Call::Cas { .. } => "cas",
            Call::Append(_) => "append",
            Call::Delete => "delete",
            Call::Txn(_) => "txn",
            Call::Grant(_) | Call::KeepAlive | Call::Revoke => "lease",
            Call::Acquire(_) | Call::Release(_) => "lock",
            Call::Watch { .. } => "watch",
        }
    }

    /// Returns true if the operation never changes anything, whatever its outcome.
    pub fn only_looks(&self) -> bool {
        match self {
            Call::Read | Call::KeepAlive | Call::Watch { .. } => true,
            Call::Txn(steps) => {
                steps.iter().all(|step| matches!(step.deed, TxnAction::Check(_) | TxnAction::Read))
            }
            _ => false,
        }
    }
}

impl Outcome {
    pub fn is_ok(&self) -> bool {
        matches!(self, Outcome::Ok { .. })
    }

    /// Returns the store's revision, if the response contained it.
    pub fn rev(&self) -> Option<u64> {
        match self {
            Outcome::Ok { rev, .. } => *rev,
            _ => None,
        }
    }
}

/// Complete history, with the operations in the order of their calls.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub keys: Vec<Key>,
    pub operations: Vec<Operation>,
    /// Whole requests and responses. They are shared, because they make up most of a history.
    pub messages: Arc<Log>,
}
