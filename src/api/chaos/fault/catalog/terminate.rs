//! A terminated process (SIGTERM), which stays down.

use super::random::{node_fault, one_or_several};
use super::syntax::Body::Fault;
use super::syntax::NODES;
use super::{
    Effects, Engines, FaultCommand, FaultDescription, FaultKind, Layer, NodeBehaviour, NodeFault,
    RandomFault, Stop, Symptom,
};
use crate::{FaultSpec, NodeSelector};
use kvraft_types::{NodeId, Random};

pub(super) static DESCRIPTION: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "terminate",
        about: "Terminate nodes (SIGTERM) and keep them down until the fault ends",
        examples: "kvctl chaos terminate 2,3 --for 10s",
        arguments: &[NODES],
        body: Fault(|it| it.on_nodes(NodeFault::Terminate)),
    },
    layer: Layer::Node { label: "terminated" },
    kinds: &[(FaultKind::Terminate, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("terminate", 1, draw)],
};

pub(super) struct Terminate;

impl NodeBehaviour for Terminate {
    fn description(&self) -> &'static FaultDescription {
        &DESCRIPTION
    }

    fn effects(&self) -> Effects {
        Effects { stop: Some(Stop::Terminate), ..Effects::default() }
    }
}

fn draw(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    node_fault(one_or_several(random, nodes, NodeSelector::Majority), NodeFault::Terminate)
}
