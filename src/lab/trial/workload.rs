//! Workload of the clients in a trial.

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use kvraft_chaos::scenario::WorkloadKind;
use kvraft_kv::protocol::Consistency;

/// Consistency of the clients' reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WorkloadReads {
    #[default]
    Linearizable,
    /// Current state of one replica. This is *not* linearizable, and a trial shows it.
    Stale,
}

impl From<WorkloadReads> for Consistency {
    fn from(reads: WorkloadReads) -> Consistency {
        match reads {
            WorkloadReads::Linearizable => Consistency::Linearizable,
            WorkloadReads::Stale => Consistency::Stale,
        }
    }
}

/// Workload of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Workload {
    /// Number of clients that work at the same time.
    pub clients: u32,
    pub kinds: Vec<WorkloadKind>,
    /// Maximum number of operations per second that all clients together start.
    pub rate: u32,
    /// Number of keys, or of groups of keys, of each kind that are in use at the same time.
    pub keys: u32,
    /// Number of operations after which another key replaces a register.
    pub operations_per_key: u32,
    /// Maximum time for an operation with all its retries. After that, the outcome of a write is
    /// unknown. The timeout of each client lies between a quarter of this value and the whole.
    pub timeout_millis: u64,
    pub reads: WorkloadReads,
    /// Percentage of reads among the operations on a register.
    pub read_percent: u64,
}

/// Adds `register` if no kind has registers. The readers and the expectations of a scenario
/// follow the operations on registers.
pub fn with_default(mut kinds: Vec<WorkloadKind>) -> Vec<WorkloadKind> {
    if kinds.iter().all(|kind| kind.needs_etcd_api()) {
        kinds.insert(0, WorkloadKind::Register);
    }
    kinds
}

impl Default for Workload {
    fn default() -> Workload {
        Workload {
            clients: 10,
            kinds: WorkloadKind::NATIVE.to_vec(),
            rate: 500,
            keys: 3,
            operations_per_key: 300,
            timeout_millis: 1_000,
            reads: WorkloadReads::Linearizable,
            read_percent: 50,
        }
    }
}

impl Workload {
    pub fn has_leases(&self) -> bool {
        self.kinds.iter().any(|kind| kind.needs_leases())
    }

    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_millis)
    }

    pub fn validate(&self) -> Result<(), InvalidWorkload> {
        let counts = [
            ("clients", self.clients.into(), 1..=1_000),
            ("rate", self.rate.into(), 1..=1_000_000),
            ("keys", self.keys.into(), 1..=10_000),
            ("operations_per_key", self.operations_per_key.into(), 1..=1_000_000),
            ("timeout_millis", self.timeout_millis, 1..=60_000),
            ("read_percent", self.read_percent, 0..=100),
        ];
        for (name, count, range) in counts {
            if !range.contains(&count) {
                let (least, most) = range.into_inner();
                return Err(InvalidWorkload::OutOfRange { name, least, most, count });
            }
        }
        if self.kinds.iter().all(|kind| kind.needs_etcd_api()) {
            return Err(InvalidWorkload::NoRegisters);
        }
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidWorkload {
    #[error("{name} must be between {least} and {most}, not {count}")]
    OutOfRange { name: &'static str, least: u64, most: u64, count: u64 },
    #[error("a workload needs register, cas or multi-key")]
    NoRegisters,
}
