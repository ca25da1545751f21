//! Operations of a released kind of workload, and what draws, performs and tracks them.

use std::ops::Range;

use super::workload::{Workload, WorkloadKind};
use kvraft_checker::history::Call;
use kvraft_trial::history_writer::{self, OperationEnd};
use kvraft_trial::{WorkloadReads, generator, lease_tracker, planned_operation};
use kvraft_types::{LeaseId, Random};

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

    /// Returns true if the operation concerns a lease itself.
    #[deprecated(note = "kvraft no longer uses it")]
    pub fn is_of_lease(&self) -> bool {
        matches!(self.call, Call::Grant(_) | Call::KeepAlive | Call::Revoke)
    }

    fn to_current(&self) -> planned_operation::PlannedOperation {
        let PlannedOperation { kind, keys, lease, call } = self.clone();
        planned_operation::PlannedOperation { kind: kind.to_current(), keys, lease, call }
    }
}

/// Operation of a process on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invocation {
    pub process: u64,
    /// Node that received the request.
    pub node: u64,
    pub wish: PlannedOperation,
}

impl Invocation {
    pub(super) fn to_current(&self) -> history_writer::Invocation {
        let operation = self.wish.to_current();
        history_writer::Invocation { process: self.process, node: self.node, operation }
    }
}

/// Performs an operation through the native API.
pub async fn perform_natively(
    client: &kvraft_client::Client,
    planned: &PlannedOperation,
    reads: WorkloadReads,
) -> OperationEnd {
    kvraft_trial::client::perform(client, &planned.to_current(), reads).await
}

/// Performs an operation through etcd's API.
pub async fn perform_on_etcd(
    client: &kvraft_etcd_client::Client,
    planned: &PlannedOperation,
    reads: WorkloadReads,
) -> OperationEnd {
    kvraft_trial::etcd::perform(client, &planned.to_current(), reads).await
}

/// Source of one client's operations.
#[derive(Debug)]
pub struct Generator(generator::Generator);

impl Generator {
    pub fn new(seed: u64, client: u32, workload: &Workload) -> Generator {
        Generator(generator::Generator::new(seed, client, &workload.to_current()))
    }

    pub fn next(&mut self, keys: &mut KeyPool) -> PlannedOperation {
        let planned_operation::PlannedOperation { kind, keys, lease, call } =
            self.0.next(&mut keys.0);
        let kind = WorkloadKind::from_current(kind)
            .expect("a generator draws only the kinds of its workload, which are released");
        PlannedOperation { kind, keys, lease, call }
    }

    pub fn ended(&mut self, keys: &mut KeyPool, planned: &PlannedOperation, ended: &OperationEnd) {
        self.0.ended(&mut keys.0, &planned.to_current(), ended);
    }
}

/// Keys that the clients share.
#[derive(Debug)]
pub struct KeyPool(generator::KeyPool);

impl KeyPool {
    pub fn new(prefix: &str, leases: Range<u64>, workload: &Workload) -> KeyPool {
        KeyPool(generator::KeyPool::new(prefix, leases, &workload.to_current()))
    }

    pub fn aim(&self, random: &mut Random) -> (String, bool) {
        self.0.aim(random)
    }

    pub fn ended(&mut self, planned: &PlannedOperation, ended: &OperationEnd) {
        self.0.ended(&planned.to_current(), ended);
    }
}

/// Leases whose lifetime a clock fault makes uncertain.
#[derive(Debug, Default)]
pub struct LeaseTracker(lease_tracker::LeaseTracker);

impl LeaseTracker {
    pub fn invoke(&mut self, now: u64, invocation: &Invocation) -> Option<LeaseId> {
        self.0.invoke(now, &invocation.to_current())
    }

    pub fn complete(&mut self, now: u64, invocation: &Invocation, ended: &OperationEnd) {
        self.0.complete(now, &invocation.to_current(), ended);
    }

    pub fn begin_clock_fault(&mut self, now: u64) -> Vec<LeaseId> {
        self.0.begin_clock_fault(now)
    }

    pub fn end_clock_fault(&mut self) {
        self.0.end_clock_fault();
    }
}

#[doc(hidden)]
impl LeaseTracker {
    #[deprecated(note = "renamed to `begin_clock_fault`")]
    pub fn upset(&mut self, now: u64) -> Vec<LeaseId> {
        self.begin_clock_fault(now)
    }

    #[deprecated(note = "renamed to `end_clock_fault`")]
    pub fn calm(&mut self) {
        self.end_clock_fault()
    }
}
