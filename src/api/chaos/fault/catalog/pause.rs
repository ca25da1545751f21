//! A suspended process (SIGSTOP), whose sockets stay open.

use super::random::{node_fault, one_or_several};
use super::syntax::Body::Fault;
use super::{
    Argument, Effects, Engines, FaultCommand, FaultDescription, FaultKind, Layer, NodeBehaviour,
    NodeFault, RandomFault, Symptom,
};
use crate::{FaultSpec, NodeSelector};
use kvraft_types::{NodeId, Random};

pub(super) static DESCRIPTION: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "pause",
        about: "Pause nodes (SIGSTOP): they are alive and keep their sockets open, but are \
                silent\n\n\
                Unlike `node pause`, this fault can end by itself: with --for, the nodes \
                resume on time even if the supervisor has died.",
        examples: "\
  kvctl chaos pause leader --for 5s
  kvctl chaos pause 2,3",
        arguments: &[Argument("NODES...", "Nodes to pause")],
        body: Fault(|it| it.on_nodes(NodeFault::Pause)),
    },
    layer: Layer::Node { label: "paused" },
    kinds: &[(FaultKind::Pause, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("pause", 1, draw)],
};

pub(super) struct Pause;

impl NodeBehaviour for Pause {
    fn description(&self) -> &'static FaultDescription {
        &DESCRIPTION
    }

    fn effects(&self) -> Effects {
        Effects { pauses: true, ..Effects::default() }
    }
}

fn draw(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    node_fault(one_or_several(random, nodes, NodeSelector::Minority), NodeFault::Pause)
}
