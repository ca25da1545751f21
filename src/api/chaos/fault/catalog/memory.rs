//! A limit on the memory for a node's data. A node that needs more exits.

use serde::{Deserialize, Serialize};

use super::random::{leader_or_one, node_fault};
use super::syntax::Body::Fault;
use super::syntax::NODES;
use super::{
    Argument, Effects, Engines, FaultCommand, FaultDescription, FaultKind, Layer, NodeBehaviour,
    NodeFault, RandomFault, Symptom,
};
use crate::{FaultSpec, InvalidFault};
use kvraft_text::units::parse_size;
use kvraft_types::{NodeId, Random};

pub(super) static DESCRIPTION: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "memory",
        about: "Limit the data memory of nodes (RLIMIT_DATA); a node that needs more exits",
        examples: "kvctl chaos memory 2 --limit 64MiB",
        arguments: &[NODES, Argument("--limit SIZE", "Memory limit: `64MiB`")],
        body: Fault(|it| {
            let bytes = it.get("--limit", parse_size)? as u64;
            it.on_nodes(NodeFault::Memory(Memory { bytes }))
        }),
    },
    layer: Layer::Node { label: "low memory" },
    kinds: &[(FaultKind::Memory, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("memory", 1, draw)],
};

/// Limits the memory for a node's data. A node that needs more ends.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Memory {
    pub bytes: u64,
}

impl NodeBehaviour for Memory {
    fn description(&self) -> &'static FaultDescription {
        &DESCRIPTION
    }

    fn effects(&self) -> Effects {
        Effects { memory_bytes: Some(self.bytes), ..Effects::default() }
    }

    fn commands(&self, nodes: &str) -> Vec<String> {
        vec![format!("memory {nodes} --limit {}B", self.bytes)]
    }

    fn details(&self) -> String {
        format!("limited to {} bytes", self.bytes)
    }

    fn validate(&self) -> Result<(), InvalidFault> {
        if self.bytes == 0 {
            return Err(InvalidFault::argument(
                "the memory limit must be above zero: kill the node instead",
            ));
        }
        Ok(())
    }
}

/// Limits the memory. The limit may or may not be enough for the node.
fn draw(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let bytes = (1 + random.below(64)) << 20;
    node_fault(leader_or_one(random, nodes), NodeFault::Memory(Memory { bytes }))
}
