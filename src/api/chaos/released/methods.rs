//! Methods of the released shapes. The working types do the work.

use std::collections::BTreeSet;
use std::fmt;

use super::{Fault, FaultSpec, Injection, NodeFault, NodeSelector, working_list};
use crate::catalog::Liar;
use crate::{ClusterProgress, ClusterView, FaultId, FaultKind, FaultTable, Healed};
use kvraft_consensus::{FaultModel, Lie};
use kvraft_types::NodeId;

impl ClusterView {
    /// Returns the nodes selected by any of `whos`, in the current state of the cluster. The
    /// `majority` is a quorum of `model`.
    pub fn select(
        &self,
        whos: &[NodeSelector],
        model: FaultModel,
    ) -> Result<BTreeSet<NodeId>, String> {
        crate::select_nodes(self, &working_list(whos.to_vec()), model)
    }
}

impl NodeFault {
    fn working(&self) -> crate::NodeFault {
        self.clone().into()
    }

    /// Returns the fault of a node that tells `lies`, or that equivocates if there are none.
    pub fn liar(lies: BTreeSet<Lie>) -> NodeFault {
        NodeFault::Liar { lies: Liar::telling(lies).lies }
    }

    /// Checks the parameters.
    pub fn validate(&self) -> Result<(), String> {
        self.working().validate().map_err(|error| error.to_string())
    }

    /// Returns true if the node cannot take part in the cluster while the fault is active.
    pub fn takes_away(&self) -> bool {
        self.working().effects().takes_away()
    }

    /// Returns true if the node has no process while the fault is active.
    pub fn keeps_down(&self) -> bool {
        self.working().effects().keeps_down()
    }

    /// Returns true if the node itself enforces the fault, and ends it when its time is over.
    pub fn is_enforced_by_node(&self) -> bool {
        self.working().effects().is_enforced_by_node()
    }

    /// Describes the parameters of the fault.
    pub fn details(&self) -> String {
        self.working().details()
    }
}

impl fmt::Display for NodeFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.working().fmt(f)
    }
}

impl FaultSpec {
    fn working(&self) -> crate::FaultSpec {
        self.clone().into()
    }

    /// Returns true if the fault happens in one moment and ends by itself.
    pub fn is_momentary(&self) -> bool {
        self.working().is_momentary()
    }

    /// Returns the duration of such a fault.
    pub fn natural_millis(&self) -> Option<u64> {
        self.working().natural_millis()
    }
}

impl fmt::Display for FaultSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.working().fmt(f)
    }
}

impl Injection {
    /// Returns the fault, which starts now. The error explains why it cannot.
    pub fn start(
        self,
        id: FaultId,
        view: &ClusterView,
        model: FaultModel,
        now_millis: u64,
    ) -> Result<Fault, String> {
        let started = crate::Injection::from(self).start(id, view, model, now_millis);
        Fault::try_from(started.map_err(|error| error.to_string())?)
            .map_err(|error| error.to_string())
    }
}

impl Fault {
    fn working(&self) -> crate::Fault {
        self.clone().into()
    }

    /// Returns true if the fault has ended.
    pub fn is_over(&self, now_millis: u64) -> bool {
        self.working().is_over(now_millis)
    }

    /// Returns the fault as others may see it.
    pub fn shown(&self) -> Fault {
        self.working().shown().try_into().expect("hiding a fault does not make it newer")
    }

    /// Returns the fault of `node` itself, if it has one.
    pub fn on(&self, node: NodeId) -> Option<&NodeFault> {
        match &self.wish {
            FaultSpec::Node { fault, .. } if self.nodes.contains(&node) => Some(fault),
            _ => None,
        }
    }

    /// Returns the nodes that cannot take part in the cluster while the fault is active.
    pub fn taken_away(&self) -> BTreeSet<NodeId> {
        self.working().taken_away()
    }

    /// Returns the summary of a fault that ends now. `at_end` is the progress of the cluster.
    pub fn healed(&self, now_millis: u64, at_end: ClusterProgress) -> Healed {
        self.working().healed(now_millis, at_end)
    }

    /// Returns the part of `faults` that node `of` must enforce.
    pub fn table<'f>(
        version: u64,
        faults: impl IntoIterator<Item = &'f Fault>,
        of: NodeId,
    ) -> FaultTable {
        let faults: Vec<_> = faults.into_iter().map(Fault::working).collect();
        crate::Fault::table(version, &faults, of)
    }

    /// Returns the kinds of the fault.
    pub fn kinds(&self) -> Vec<&'static str> {
        self.wish.working().kinds().into_iter().map(FaultKind::name).collect()
    }

    /// Returns the affected nodes by id, and the affected links as `FROM:TO`.
    pub fn targets(&self) -> Vec<String> {
        self.working().targets()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.working().fmt(f)
    }
}
