//! Prediction of whether a fault or an operator's request leaves the cluster a quorum.

use std::collections::BTreeSet;

use super::leadership::Leadership;
use kvraft_chaos::{ClusterView, DirectedLink, Effects, Fault};
use kvraft_consensus::FaultModel;
use kvraft_control::State;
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
            model: leadership.cluster.config().fault_model(),
            working: leadership.nodes.in_state(State::Running),
            cut: BTreeSet::new(),
        };
        leadership.cluster.state().chaos.active().fold(without_faults, Availability::with_fault)
    }

    pub fn with_fault(mut self, fault: &Fault) -> Availability {
        if fault.policy.cut || fault.policy.stall || fault.policy.loss >= 1.0 {
            self.cut.extend(&fault.links);
        }
        self.working.retain(|id| !disables(&fault.effects_on(*id)));
        self
    }

    pub fn with_voters(mut self, voters: &[NodeId]) -> Availability {
        self.view.voters = voters.iter().copied().collect();
        self
    }

    pub fn has_quorum(&self) -> bool {
        self.view.reaches_quorum(&self.working, &self.cut, self.model)
    }
}

/// True if a quorum cannot rely on a node that suffers these effects.
fn disables(effects: &Effects) -> bool {
    let cannot_write = effects.disk.as_ref().is_some_and(|it| it.full || it.write_errors >= 1.0);
    effects.takes_away() || effects.kill_interval_millis.is_some() || cannot_write
}
