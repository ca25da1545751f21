//! Kinds of workload that the clients of a live cluster can run.

use std::fmt;
use std::str::FromStr;

use serde::Serialize;

/// Kind of operations. Each kind has its own keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum WorkloadKind {
    /// Reads and writes, as on a classic register.
    Register,
    /// Mostly compare-and-swap. No update may be lost.
    #[serde(rename = "cas")]
    CompareAndSwap,
    /// Appends, reads and deletes on several keys. A value shows its whole history, so few errors
    /// stay hidden.
    MultiKey,
    /// Transactions with several steps on several keys. Values that are read together must have
    /// existed together.
    #[serde(rename = "txn")]
    Transaction,
    /// Leases that are kept alive, revoked or left to end. Their keys must disappear with them, and
    /// not earlier.
    Lease,
    /// Locks with leases, which several clients want at once. Some holders crash.
    Lock,
    /// Locks through etcd's lock service. Clients wait for their turn.
    LockService,
    /// Watches of the other clients' keys, through every node. Only watch clients use them.
    Watch,
    /// Requests in the manner of Kubernetes. They take turns from the other workloads.
    Kubernetes,
}

impl WorkloadKind {
    pub const ALL: &[WorkloadKind] = &[
        WorkloadKind::Register,
        WorkloadKind::CompareAndSwap,
        WorkloadKind::MultiKey,
        WorkloadKind::Transaction,
        WorkloadKind::Lease,
        WorkloadKind::Lock,
        WorkloadKind::LockService,
        WorkloadKind::Watch,
        WorkloadKind::Kubernetes,
    ];

    /// Kinds that use the native client.
    pub const NATIVE: [WorkloadKind; 3] =
        [WorkloadKind::Register, WorkloadKind::CompareAndSwap, WorkloadKind::MultiKey];

    /// Returns true if the kind uses etcd's API, over gRPC.
    pub fn needs_etcd_api(self) -> bool {
        !WorkloadKind::NATIVE.contains(&self)
    }

    /// Returns true if the kind uses leases, which a Byzantine cluster refuses.
    pub fn needs_leases(self) -> bool {
        matches!(self, WorkloadKind::Lease | WorkloadKind::Lock | WorkloadKind::LockService)
    }

    /// Returns true if the clients' generator draws the operations and keys of the kind.
    pub fn is_generated(self) -> bool {
        !matches!(self, WorkloadKind::Watch | WorkloadKind::Kubernetes)
    }

    pub fn name(self) -> &'static str {
        match self {
            WorkloadKind::Register => "register",
            WorkloadKind::CompareAndSwap => "cas",
            WorkloadKind::MultiKey => "multi-key",
            WorkloadKind::Transaction => "txn",
            WorkloadKind::Lease => "lease",
            WorkloadKind::Lock => "lock",
            WorkloadKind::LockService => "lock-service",
            WorkloadKind::Watch => "watch",
            WorkloadKind::Kubernetes => "kubernetes",
        }
    }
}

impl fmt::Display for WorkloadKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Name that no kind of workload has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownWorkload(pub String);

impl fmt::Display for UnknownWorkload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known: Vec<_> = WorkloadKind::ALL.iter().map(|kind| kind.name()).collect();
        write!(f, "`{}` is not a workload; choose from {}", self.0, known.join(", "))
    }
}

impl std::error::Error for UnknownWorkload {}

impl FromStr for WorkloadKind {
    type Err = UnknownWorkload;

    fn from_str(text: &str) -> Result<WorkloadKind, UnknownWorkload> {
        let kind = WorkloadKind::ALL.iter().find(|kind| kind.name() == text);
        kind.copied().ok_or_else(|| UnknownWorkload(text.to_owned()))
    }
}
