//! A process that is killed again and again, and is started each time.

use serde::{Deserialize, Serialize};

use super::random::{leader_or_one, node_fault};
use super::syntax::Body::Fault;
use super::syntax::NODES;
use super::{
    Argument, Effects, Engines, FaultCommand, FaultDescription, FaultKind, Layer, NodeBehaviour,
    NodeFault, RandomFault, Symptom,
};
use crate::link::MAX_DELAY;
use crate::{FaultSpec, InvalidFault};
use kvraft_types::{NodeId, Random};

pub(super) static DESCRIPTION: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "crash-loop",
        about: "Kill nodes repeatedly; they restart each time",
        examples: "kvctl chaos crash-loop 3 --every 500ms --for 20s",
        arguments: &[NODES, Argument("[--every TIME=1s]", "Interval between kills")],
        body: Fault(|it| {
            let every_millis = it.millis("--every")?;
            it.on_nodes(NodeFault::CrashLoop(CrashLoop { every_millis }))
        }),
    },
    layer: Layer::Node { label: "crash loop" },
    kinds: &[(FaultKind::CrashLoop, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("crash-loop", 1, draw)],
};

/// Kills the process again and again, and starts it each time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CrashLoop {
    pub every_millis: u64,
}

impl NodeBehaviour for CrashLoop {
    fn description(&self) -> &'static FaultDescription {
        &DESCRIPTION
    }

    fn effects(&self) -> Effects {
        Effects { kill_interval_millis: Some(self.every_millis), ..Effects::default() }
    }

    fn commands(&self, nodes: &str) -> Vec<String> {
        vec![format!("crash-loop {nodes} --every {}ms", self.every_millis)]
    }

    fn details(&self) -> String {
        format!("every {} ms", self.every_millis)
    }

    fn validate(&self) -> Result<(), InvalidFault> {
        if !(10..=MAX_DELAY.as_millis() as u64).contains(&self.every_millis) {
            return Err(InvalidFault::argument(
                "the interval between kills must be from 10 ms to 1 h",
            ));
        }
        Ok(())
    }
}

fn draw(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let every_millis = 100 + random.below(600);
    node_fault(leader_or_one(random, nodes), NodeFault::CrashLoop(CrashLoop { every_millis }))
}
