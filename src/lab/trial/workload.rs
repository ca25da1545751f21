//! Workload of the clients in a trial.

use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};

use kvraft_protocol::Consistency;
pub use kvraft_scenario::WorkloadKind;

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
    /// Kinds of operations, all with the same probability. Watches run in addition.
    #[serde(serialize_with = "serialize_kinds")]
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

/// Returns the kinds that can run alone. `kubernetes` only takes turns from the others.
fn independent(kinds: &[WorkloadKind]) -> impl Iterator<Item = WorkloadKind> {
    kinds.iter().copied().filter(|kind| *kind != WorkloadKind::Kubernetes)
}

/// The JSON lists only the kinds that have turns of their own.
fn serialize_kinds<S: Serializer>(kinds: &[WorkloadKind], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(independent(kinds))
}

/// Adds `register` if there is no other kind from which `kubernetes` could take turns.
pub fn with_default(mut kinds: Vec<WorkloadKind>) -> Vec<WorkloadKind> {
    if independent(&kinds).next().is_none() {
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
    pub fn is_watched(&self) -> bool {
        self.kinds.contains(&WorkloadKind::Watch)
    }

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
        if independent(&self.kinds).next().is_none() {
            return Err(InvalidWorkload::NoKind);
        }
        let is_watchable =
            |kind: &WorkloadKind| kind.is_generated() && *kind != WorkloadKind::LockService;
        if self.is_watched() && !self.kinds.iter().any(is_watchable) {
            let has_lock_service = self.kinds.contains(&WorkloadKind::LockService);
            return Err(InvalidWorkload::NothingToWatch { has_lock_service });
        }
        Ok(())
    }
}

const INTERNAL_KEYS: &str = "; the keys of lock-service are internal to the service";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidWorkload {
    #[error("{name} must be between {least} and {most}, not {count}")]
    OutOfRange { name: &'static str, least: u64, most: u64, count: u64 },
    #[error("a workload needs at least one kind of operation")]
    NoKind,
    #[error(
        "watches need something to watch: add another workload{}",
        if *has_lock_service { INTERNAL_KEYS } else { "" }
    )]
    NothingToWatch { has_lock_service: bool },
}
