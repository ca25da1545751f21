//! A process that gets only a share of a CPU's time, and is suspended for the rest.

use serde::{Deserialize, Serialize};

use super::random::{node_fault, one_or_several, share};
use super::syntax::Body::Fault;
use super::syntax::NODES;
use super::{
    Argument, Effects, Engines, FaultCommand, FaultDescription, FaultKind, Layer, NodeBehaviour,
    NodeFault, RandomFault, Symptom,
};
use crate::fault::command::percent;
use crate::{FaultSpec, InvalidFault, NodeSelector};
use kvraft_text::units::parse_fraction;
use kvraft_types::{NodeId, Random};

pub(super) static DESCRIPTION: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "slow-cpu",
        about: "Limit the CPU time of nodes: they are paused and resumed ten times a second",
        examples: "kvctl chaos slow-cpu leader --to 20% --for 10s",
        arguments: &[NODES, Argument("--to SHARE", "Share of time that remains: `20%` or `0.2`")],
        body: Fault(|it| {
            let share = it.get("--to", parse_fraction)?;
            it.on_nodes(NodeFault::SlowCpu(SlowCpu { share }))
        }),
    },
    layer: Layer::Node { label: "slow CPU" },
    kinds: &[(FaultKind::SlowCpu, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("slow-cpu", 1, draw)],
};

/// Limits the process to a share of a CPU's time. It is suspended for the rest.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlowCpu {
    pub share: f64,
}

impl NodeBehaviour for SlowCpu {
    fn description(&self) -> &'static FaultDescription {
        &DESCRIPTION
    }

    fn effects(&self) -> Effects {
        Effects { cpu_share: Some(self.share), ..Effects::default() }
    }

    fn commands(&self, nodes: &str) -> Vec<String> {
        vec![format!("slow-cpu {nodes} --to {}", percent(self.share))]
    }

    fn details(&self) -> String {
        format!("to {} %", (self.share * 1e4).round() / 1e2)
    }

    fn validate(&self) -> Result<(), InvalidFault> {
        if !(0.01..1.0).contains(&self.share) {
            return Err(InvalidFault::argument("a slow node must get 1 % to 99 % of the CPU time"));
        }
        Ok(())
    }
}

fn draw(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let share = 0.04 + share(random, 50);
    node_fault(
        one_or_several(random, nodes, NodeSelector::All),
        NodeFault::SlowCpu(SlowCpu { share }),
    )
}
