//! Former names of methods, for programs written against the released library.

use std::collections::BTreeSet;

use crate::chaos::SkewedClock;
use crate::chaos::{
    ClusterView, DirectedLink, Fault, FaultId, FaultTable, Injection, NodeSelector,
};
use crate::config::ClusterConfig;
use crate::config::NodeSettings;
use crate::kv::AlarmUpdate;
use crate::kv::CancelCheck;
use crate::kv::Command;
use crate::kv::DecodeError;
use crate::kv::LeaseCheckpoint;
use crate::kv::OperationResult;
use crate::kv::Refusal;
use crate::kv::StateMachine;
use crate::kv::Transaction;
use crate::kv::TransactionResult;
use crate::kv::cluster_info::ClusterInfo;
use crate::kv::store::RevisionLog;
use crate::kv::store::Store;
use crate::replica::CorePosition;
use crate::replica::Replica;
use crate::replica::lease_deadlines::LeaseDeadlines;
use crate::replica::pending::PendingRequests;
use crate::replica::snapshot_install::SnapshotInstall;
use crate::storage::Disk;
use crate::storage::DiskFaultInjector;
use crate::storage::DiskFaultPolicy;
use crate::storage::FileDisk;
use bytes::Bytes;
use kvraft_consensus::types::Instant;
use kvraft_consensus::types::LeaseId;
use kvraft_consensus::types::NodeId;
use kvraft_consensus::types::RequestId;
use kvraft_consensus::{Consensus, Entry, FaultModel};

#[doc(hidden)]
impl SkewedClock {
    #[deprecated(note = "renamed to `resume`")]
    pub fn go_on(&mut self, world: Instant) {
        self.resume(world)
    }
}

#[doc(hidden)]
impl FaultTable {
    #[deprecated(note = "renamed to `disk_faults`")]
    pub fn trouble(&self, now_millis: u64) -> DiskFaultPolicy {
        self.disk_faults(now_millis)
    }

    #[deprecated(note = "renamed to `affected_peers`")]
    pub fn concerned(&self) -> BTreeSet<NodeId> {
        self.affected_peers()
    }

    #[deprecated(note = "renamed to `active_count`")]
    pub fn in_force(&self, now_millis: u64) -> usize {
        self.active_count(now_millis)
    }
}

#[doc(hidden)]
impl ClusterConfig {
    #[deprecated(note = "renamed to `node_settings`")]
    pub fn tuned(&self, node: NodeId) -> NodeSettings {
        self.node_settings(node)
    }
}

#[doc(hidden)]
impl ClusterInfo {
    #[deprecated(note = "renamed to `update_alarm`")]
    pub fn order(&mut self, order: AlarmUpdate) -> Result<OperationResult, Refusal> {
        self.update_alarm(order)
    }

    #[deprecated(note = "renamed to `set_members`")]
    pub fn know(&mut self, members: &BTreeSet<NodeId>, voters: &BTreeSet<NodeId>) {
        self.set_members(members, voters)
    }
}

#[doc(hidden)]
impl RevisionLog {
    #[deprecated(note = "renamed to `has_garbage`")]
    pub fn has_rubbish(&self) -> bool {
        self.has_garbage()
    }
}

#[doc(hidden)]
impl Store {
    #[deprecated(note = "renamed to `transact_read_only`")]
    pub fn look(
        &self,
        transaction: &Transaction,
        patience: CancelCheck<'_>,
    ) -> Result<TransactionResult, Refusal> {
        self.transact_read_only(transaction, patience)
    }
}

#[doc(hidden)]
impl StateMachine {
    #[deprecated(note = "renamed to `set_members`")]
    pub fn know_members(&mut self, members: &BTreeSet<NodeId>, voters: &BTreeSet<NodeId>) {
        self.set_members(members, voters)
    }

    #[deprecated(note = "renamed to `has_garbage`")]
    pub fn has_rubbish(&self) -> bool {
        self.has_garbage()
    }

    #[deprecated(note = "renamed to `cluster_info`")]
    pub fn roster(&self) -> &ClusterInfo {
        self.cluster_info()
    }
}

#[doc(hidden)]
impl Command {
    #[deprecated(note = "renamed to `decode_shared`")]
    pub fn glimpse(bytes: &Bytes) -> Result<Command, DecodeError> {
        Self::decode_shared(bytes)
    }
}

#[doc(hidden)]
impl LeaseDeadlines {
    #[deprecated(note = "renamed to `expired`")]
    pub fn over(&self) -> impl Iterator<Item = LeaseId> + '_ {
        self.expired()
    }

    #[deprecated(note = "renamed to `take_checkpoints`")]
    pub fn take_notes(&mut self, most: usize) -> Vec<LeaseCheckpoint> {
        self.take_checkpoints(most)
    }

    #[deprecated(note = "renamed to `next_checkpoint`")]
    pub fn next_note(&self) -> Option<Instant> {
        self.next_checkpoint()
    }
}

#[doc(hidden)]
impl PendingRequests {
    #[deprecated(note = "renamed to `next_id`")]
    pub fn draw(&mut self) -> RequestId {
        self.next_id()
    }
}

#[doc(hidden)]
impl<C: Consensus, D: Disk> Replica<C, D> {
    #[deprecated(note = "renamed to `position`")]
    pub fn place(&self) -> Option<CorePosition> {
        self.position()
    }

    #[deprecated(note = "renamed to `with_state`")]
    pub fn look<T>(&self, look: impl FnOnce(&StateMachine) -> T) -> Option<T> {
        self.with_state(look)
    }
}

#[doc(hidden)]
impl FileDisk {
    #[deprecated(note = "renamed to `fault_injector`")]
    pub fn ailment(&self) -> DiskFaultInjector {
        self.fault_injector()
    }
}

#[doc(hidden)]
impl ClusterView {
    #[deprecated(note = "use `select`, which takes the fault model")]
    pub fn resolve_all(&self, whos: &[NodeSelector]) -> Result<BTreeSet<NodeId>, String> {
        self.select(whos, FaultModel::Crash)
    }

    #[deprecated(note = "use `reaches_quorum`, which takes the fault model")]
    pub fn has_quorum(&self, runs: &BTreeSet<NodeId>, cut: &BTreeSet<DirectedLink>) -> bool {
        self.reaches_quorum(runs, cut, FaultModel::Crash)
    }
}

#[doc(hidden)]
impl Injection {
    #[deprecated(note = "use `start`, which takes the fault model")]
    pub fn begin(self, id: FaultId, view: &ClusterView, now_millis: u64) -> Result<Fault, String> {
        self.start(id, view, FaultModel::Crash, now_millis)
    }
}

#[doc(hidden)]
impl SnapshotInstall {
    // A replica never hands out this type, so no caller's entries can be lost.
    #[deprecated(note = "has no effect: the replica queues the entries itself")]
    pub fn keep(&mut self, _entries: Vec<Entry>) {}
}

// The released type is `Unpin` with every core. No field of a replica is ever pinned.
impl<C: Consensus, D: Disk> Unpin for Replica<C, D> {}
