//! A killed process, in whose log a bit flips while it is down.

use serde::{Deserialize, Serialize};

use super::random::{leader_or_one, node_fault};
use super::syntax::Body::Fault;
use super::syntax::NODES;
use super::{
    Argument, Effects, Engines, FaultCommand, FaultDescription, FaultKind, Layer, NodeBehaviour,
    NodeFault, RandomFault, Stop, Symptom,
};
use crate::FaultSpec;
use crate::fault::netem;
use kvraft_types::{NodeId, Random};

pub(super) static DESCRIPTION: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "corrupt",
        about: "Kill a node and flip a bit in its log while it is down; it restarts when the \
                fault ends",
        examples: "\
  kvctl chaos corrupt 3 --for 1s
  kvctl chaos corrupt 3 --segment 0           in its oldest segment",
        arguments: &[
            NODES,
            Argument("[--segment NUMBER]", "Segment to corrupt; 0 is the oldest [default: any]"),
        ],
        body: Fault(|it| {
            let nodes = it.texts["NODES"];
            if nodes.text.contains('%') {
                return Err(nodes.error(netem::CORRUPT));
            }
            let segment = it.has("--segment").then(|| it.number("--segment")).transpose()?;
            it.on_nodes(NodeFault::Corrupt(Corruption { segment }))
        }),
    },
    layer: Layer::Node { label: "corrupted log" },
    kinds: &[(FaultKind::Corrupt, Engines::OnlyKvraft)],
    clients_may_see: Symptom::Outage,
    random: &[
        // Other nodes must have the damaged entry, because a node cannot repair it alone.
        RandomFault::new("corrupt", 3, draw),
    ],
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Corruption {
    /// Segment of the log, counted from the oldest, 0. `None` allows any.
    pub segment: Option<u64>,
}

impl NodeBehaviour for Corruption {
    fn description(&self) -> &'static FaultDescription {
        &DESCRIPTION
    }

    fn effects(&self) -> Effects {
        Effects { stop: Some(Stop::Kill), corruption: Some(self.clone()), ..Effects::default() }
    }

    fn details(&self) -> String {
        match self.segment {
            None => "a bit of its log".to_owned(),
            Some(segment) => format!("a bit of segment {segment} of its log"),
        }
    }
}

fn draw(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    node_fault(leader_or_one(random, nodes), NodeFault::Corrupt(Corruption { segment: None }))
}
