//! Workload of the clients in a trial.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use kvraft_protocol::Consistency;

/// Name of the workload [`kubernetes`](crate::kubernetes).
pub const KUBERNETES: &str = "kubernetes";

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
        !WorkloadKind::NATIVE.contains(&self)
    }

    /// Returns true if the kind uses leases, which a Byzantine cluster refuses.
    pub fn needs_leases(self) -> bool {
        matches!(self, WorkloadKind::Lease | WorkloadKind::Lock | WorkloadKind::LockService)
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
        }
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

/// Parses the names of workloads, and omits `kubernetes`. That one takes turns from the other
/// workloads, so `register` accompanies it if there are none.
pub fn parse_kinds(names: &[String]) -> Result<Vec<WorkloadKind>, String> {
    let others = names.iter().filter(|name| *name != KUBERNETES).map(|name| name.parse());
    let kinds: Result<Vec<_>, String> = others.collect();
    let kinds = kinds.map_err(|why| format!("{why}, {KUBERNETES}"))?;
    Ok(if kinds.is_empty() { vec![WorkloadKind::Register] } else { kinds })
}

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
        let has_leases = |kind: &WorkloadKind| {
            matches!(kind, WorkloadKind::Lease | WorkloadKind::Lock | WorkloadKind::LockService)
        };
        self.kinds.iter().any(has_leases)
    }

    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_millis)
    }

    /// Checks the settings. The error names the invalid one.
    pub fn validate(&self) -> Result<(), String> {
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
                return Err(format!("{name} must be between {least} and {most}, not {count}"));
            }
        }
        if self.kinds.is_empty() {
            return Err("a workload needs at least one kind of operation".to_owned());
        }
        let is_watchable =
            |kind: &WorkloadKind| !matches!(kind, WorkloadKind::Watch | WorkloadKind::LockService);
        match self.is_watched() && !self.kinds.iter().any(is_watchable) {
            true => {
                let why = "watches need something to watch: add another workload";
                let but = "; the keys of lock-service are internal to the service";
                let but = if self.kinds.contains(&WorkloadKind::LockService) { but } else { "" };
                Err(format!("{why}{but}"))
            }
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenarios_know_every_workload() {
        let names = kvraft_scenario::model::WORKLOADS.map(String::from);
        assert_eq!(parse_kinds(&names).unwrap(), WorkloadKind::ALL);
    }
}
