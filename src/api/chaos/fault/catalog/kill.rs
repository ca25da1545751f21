//! A killed process (SIGKILL), which stays down.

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
        name: "kill",
        about: "Kill nodes (SIGKILL) and keep them down until the fault ends\n\n\
                The nodes then start again. To kill a node that restarts at once, use `kvctl \
                node kill`.",
        examples: "\
  kvctl chaos kill leader --for 5s
  kvctl chaos kill all                        all nodes, until `chaos heal`",
        arguments: &[NODES],
        body: Fault(|it| it.on_nodes(NodeFault::Kill)),
    },
    layer: Layer::Node { label: "killed" },
    kinds: &[(FaultKind::Kill, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("kill", 1, draw)],
};

pub(super) struct Kill;

impl NodeBehaviour for Kill {
    fn description(&self) -> &'static FaultDescription {
        &DESCRIPTION
    }

    fn effects(&self) -> Effects {
        Effects { stop: Some(Stop::Kill), ..Effects::default() }
    }
}

/// Sometimes kills all nodes at the same time, because acknowledged writes are on disk.
fn draw(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    node_fault(one_or_several(random, nodes, NodeSelector::All), NodeFault::Kill)
}
