//! Operation that a client is about to perform.

use super::workload::WorkloadKind;
use kvraft_checker::history::Call;
use kvraft_types::LeaseId;

/// Operation, with the names of its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedOperation {
    pub kind: WorkloadKind,
    /// Keys of the operation. The first one is the main key, and the steps of a transaction refer
    /// to them by index. For a grant, a keep-alive or a revocation, these are the keys meant for
    /// the lease.
    pub keys: Vec<String>,
    /// Lease that the operation concerns, or that the written key is attached to. For a release,
    /// the lease with which the lock was acquired.
    pub lease: Option<LeaseId>,
    pub call: Call,
}

impl PlannedOperation {
    /// Creates an operation on one key.
    pub fn of(kind: WorkloadKind, key: &str, call: Call) -> PlannedOperation {
        PlannedOperation { kind, keys: vec![key.to_owned()], lease: None, call }
    }

    pub fn with_lease(self, lease: LeaseId) -> PlannedOperation {
        PlannedOperation { lease: Some(lease), ..self }
    }

    /// Returns the first key, or an empty string if there is none.
    pub fn key(&self) -> &str {
        self.keys.first().map_or("", String::as_str)
    }
}
