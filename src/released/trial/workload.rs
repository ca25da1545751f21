//! The workload in its released shape, without the kind `kubernetes`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::WorkloadKind as Kind;
use kvraft_trial::workload as current;
pub use kvraft_trial::{WorkloadReads as Reads, WorkloadReads};

/// Kind of operations. Each kind has its own keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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
}

impl WorkloadKind {
    pub const ALL: [WorkloadKind; 8] = [
        WorkloadKind::Register,
        WorkloadKind::CompareAndSwap,
        WorkloadKind::MultiKey,
        WorkloadKind::Transaction,
        WorkloadKind::Lease,
        WorkloadKind::Lock,
        WorkloadKind::LockService,
        WorkloadKind::Watch,
    ];

    /// Kinds that use the native client.
    pub const NATIVE: [WorkloadKind; 3] =
        [WorkloadKind::Register, WorkloadKind::CompareAndSwap, WorkloadKind::MultiKey];

    /// Returns true if the kind uses etcd's API, over gRPC.
    pub fn is_etcd(self) -> bool {
        self.to_current().needs_etcd_api()
    }

    /// Returns true if the kind uses leases, which a Byzantine cluster refuses.
    pub fn needs_leases(self) -> bool {
        self.to_current().needs_leases()
    }

    pub fn name(self) -> &'static str {
        self.to_current().name()
    }

    pub(super) fn to_current(self) -> current::WorkloadKind {
        match self {
            WorkloadKind::Register => current::WorkloadKind::Register,
            WorkloadKind::CompareAndSwap => current::WorkloadKind::CompareAndSwap,
            WorkloadKind::MultiKey => current::WorkloadKind::MultiKey,
            WorkloadKind::Transaction => current::WorkloadKind::Transaction,
            WorkloadKind::Lease => current::WorkloadKind::Lease,
            WorkloadKind::Lock => current::WorkloadKind::Lock,
            WorkloadKind::LockService => current::WorkloadKind::LockService,
            WorkloadKind::Watch => current::WorkloadKind::Watch,
        }
    }

    /// Returns `None` for a kind that is newer than the release.
    pub(super) fn from_current(kind: current::WorkloadKind) -> Option<WorkloadKind> {
        WorkloadKind::ALL.into_iter().find(|it| it.to_current() == kind)
    }
}

impl fmt::Display for WorkloadKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for WorkloadKind {
    type Err = String;

    fn from_str(text: &str) -> Result<WorkloadKind, String> {
        WorkloadKind::ALL.into_iter().find(|kind| kind.name() == text).ok_or_else(|| {
            let known = WorkloadKind::ALL.map(WorkloadKind::name).join(", ");
            format!("`{text}` is not a workload; choose from {known}")
        })
    }
}

/// Workload of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Workload {
    /// Number of clients that work at the same time.
    pub clients: u32,
    /// Kinds of operations, all with the same probability. Watches run in addition.
    pub kinds: Vec<WorkloadKind>,
    /// Maximum number of operations per second that all clients together start.
    pub rate: u32,
    /// Number of keys of each kind that are in use at the same time.
    pub keys: u32,
    /// Number of operations after which another key replaces a key. Keys that change together are
    /// replaced together, and earlier.
    pub operations_per_key: u32,
    /// Maximum time for an operation with all its retries. After that, the outcome of a write is
    /// unknown. The timeout of each client lies between a quarter of this value and the whole.
    pub timeout_millis: u64,
    pub reads: WorkloadReads,
    /// Percentage of reads among the operations on a register.
    pub read_percent: u64,
}

impl Default for Workload {
    fn default() -> Workload {
        Workload::from_current(current::Workload::default())
    }
}

impl Workload {
    pub fn is_watched(&self) -> bool {
        self.to_current().is_watched()
    }

    pub fn has_leases(&self) -> bool {
        self.to_current().has_leases()
    }

    pub fn timeout(&self) -> Duration {
        self.to_current().timeout()
    }

    /// Checks the settings. The error names the invalid one.
    pub fn validate(&self) -> Result<(), String> {
        self.to_current().validate().map_err(|why| why.to_string())
    }

    pub(super) fn to_current(&self) -> current::Workload {
        current::Workload {
            kinds: self.kinds.iter().map(|kind| kind.to_current()).collect(),
            clients: self.clients,
            rate: self.rate,
            keys: self.keys,
            operations_per_key: self.operations_per_key,
            timeout_millis: self.timeout_millis,
            reads: self.reads,
            read_percent: self.read_percent,
        }
    }

    /// Omits newer kinds. Only a built-in workload can have them, and it had none in the release.
    pub(super) fn from_current(workload: current::Workload) -> Workload {
        Workload {
            kinds: workload.kinds.into_iter().filter_map(WorkloadKind::from_current).collect(),
            clients: workload.clients,
            rate: workload.rate,
            keys: workload.keys,
            operations_per_key: workload.operations_per_key,
            timeout_millis: workload.timeout_millis,
            reads: workload.reads,
            read_percent: workload.read_percent,
        }
    }
}
