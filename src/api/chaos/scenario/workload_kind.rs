//! Kinds of workload that the clients of a live cluster can run.

use serde::Serialize;
use strum::{Display, EnumString, IntoStaticStr, VariantArray, VariantNames};

/// Kind of operations. Each kind has its own keys.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Display,
    EnumString,
    IntoStaticStr,
    VariantArray,
    VariantNames,
)]
#[serde(into = "&'static str")]
#[strum(serialize_all = "kebab-case", parse_err_ty = UnknownWorkload, parse_err_fn = unknown)]
pub enum WorkloadKind {
    /// Reads and writes, as on a classic register.
    Register,
    /// Mostly compare-and-swap. No update may be lost.
    #[strum(serialize = "cas")]
    CompareAndSwap,
    /// Appends, reads and deletes on several keys. A value shows its whole history, so few errors
    /// stay hidden.
    MultiKey,
    /// Transactions with several steps on several keys. Values that are read together must have
    /// existed together.
    #[strum(serialize = "txn")]
    Transaction,
    /// Leases that are kept alive, revoked or left to end. Their keys must disappear with them, and
    /// not earlier.
    Lease,
    /// Locks with leases, which several clients want at once. Some holders crash.
    Lock,
    /// Locks through etcd's lock service. Clients wait for their turn.
    LockService,
    /// Watches of the other clients' keys, through every node.
    Watch,
    /// Requests in the manner of Kubernetes. They take turns from the other workloads.
    Kubernetes,
}

impl WorkloadKind {
    pub const ALL: &[WorkloadKind] = <WorkloadKind as VariantArray>::VARIANTS;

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

    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// Name that no kind of workload has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a workload; choose from {all}",
    all = <WorkloadKind as VariantNames>::VARIANTS.join(", "))]
pub struct UnknownWorkload(pub String);

fn unknown(name: &str) -> UnknownWorkload {
    UnknownWorkload(name.to_owned())
}
