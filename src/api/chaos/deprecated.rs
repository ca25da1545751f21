//! Former names of methods, for programs written against the released library.

use std::collections::BTreeSet;

use super::released::{Fault, Injection, NodeSelector};
use super::{ClusterView, DirectedLink, FaultId, FaultTable, SkewedClock};
use kvraft_config::DiskFaultPolicy;
use kvraft_consensus::FaultModel;
use kvraft_types::{Instant, NodeId};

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
