//! Prediction of whether a fault or an operator's request leaves the cluster a quorum.

use std::collections::BTreeSet;

use super::leadership::Leadership;
use kvraft_chaos::{ClusterView, DirectedLink, Fault, NodeFault};
use kvraft_consensus::FaultModel;
use kvraft_control::{Refused, State};
use kvraft_types::NodeId;

/// The nodes that can acknowledge a write, and the links that block all messages.
#[derive(Clone)]
pub struct Availability {
    view: ClusterView,
    model: FaultModel,
    working: BTreeSet<NodeId>,
    cut: BTreeSet<DirectedLink>,
}

impl Availability {
    /// Returns the current state of the cluster, with its active faults.
    pub fn of(leadership: &Leadership) -> Availability {
        let without_faults = Availability {
            view: leadership.view(),
            model: leadership.cluster.config.fault_model(),
            working: leadership.nodes.in_state(State::Running),
            cut: BTreeSet::new(),
        };
        leadership.cluster.state().chaos.active().fold(without_faults, Availability::with_fault)
    }

    pub fn with_fault(mut self, fault: &Fault) -> Availability {
        if fault.policy.cut || fault.policy.stall || fault.policy.loss >= 1.0 {
            self.cut.extend(&fault.links);
        }
        self.working.retain(|id| !fault.on(*id).is_some_and(disables));
        self
    }

    pub fn without_node(mut self, id: NodeId) -> Availability {
        self.working.remove(&id);
        self
    }

    pub fn with_voters(mut self, voters: &[NodeId]) -> Availability {
        self.view.voters = voters.iter().copied().collect();
        self
    }

    pub fn has_quorum(&self) -> bool {
        self.view.reaches_quorum(&self.working, &self.cut, self.model)
    }

    /// Returns a warning if `change` costs the quorum. With `refuses`, that is an error.
    pub fn check(
        self,
        change: impl FnOnce(Availability) -> Availability,
        refuses: bool,
    ) -> Result<Option<String>, Refused> {
        let quorum = match self.model {
            FaultModel::Crash => "majority",
            FaultModel::Byzantine => "quorum of more than two thirds",
        };
        if !self.has_quorum() || change(self).has_quorum() {
            return Ok(None);
        }
        let warning = format!(
            "this leaves no {quorum} that can reach each other: no write will be acknowledged \
             until it is healed"
        );
        if refuses {
            let why = warning + ", and this cluster is protected: pass --yes to proceed";
            return Err(Refused::Guarded(why));
        }
        Ok(Some(warning))
    }
}

/// True if a quorum cannot rely on a node that has this fault.
fn disables(fault: &NodeFault) -> bool {
    match fault {
        NodeFault::CrashLoop { .. } => true,
        NodeFault::Disk(disk) => disk.full || disk.write_errors >= 1.0,
        other => other.takes_away(),
    }
}
