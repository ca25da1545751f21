//! Random faults, as `kvctl verify` injects them.
//!
//! A random fault targets roles: the supervisor looks up the leader when the fault begins. The same
//! seed therefore targets the same role in every run.

use super::{LastingChange, NodeFault};
use crate::{FaultSpec, NodeSelector};
use kvraft_types::{NodeId, Random};

/// Function that draws a fault for a cluster with these nodes.
pub type Draw = fn(&mut Random, &[NodeId]) -> FaultSpec;

/// A form in which `kvctl verify` injects a fault.
#[derive(Debug)]
pub struct RandomFault {
    /// Name in `--faults`, which is usually that of the command.
    pub name: &'static str,
    /// Minimum number of nodes for which the fault makes sense.
    pub min_nodes: usize,
    pub draw: Draw,
    pub prerequisite: Option<fn(&mut Random) -> FaultSpec>,
    /// The replacement for an engine that lacks some of the kinds that `draw` returns.
    pub portable: Option<&'static RandomFault>,
    /// The change that some of its draws make.
    pub lasting_change: Option<LastingChange>,
}

impl RandomFault {
    pub const fn new(name: &'static str, min_nodes: usize, draw: Draw) -> RandomFault {
        RandomFault {
            name,
            min_nodes,
            draw,
            prerequisite: None,
            portable: None,
            lasting_change: None,
        }
    }

    pub fn draw(&self, random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
        (self.draw)(random, nodes)
    }

    /// Draws another fault, which must be active before this one begins and as long as it lasts.
    pub fn draw_prerequisite(&self, random: &mut Random) -> Option<FaultSpec> {
        self.prerequisite.map(|draw| draw(random))
    }
}

pub(super) fn one_of(random: &mut Random, nodes: &[NodeId]) -> NodeSelector {
    NodeSelector::Node(nodes[random.below(nodes.len() as u64) as usize])
}

/// Selects the leader in half of the cases, because most failures involve the leader.
pub(super) fn leader_or_one(random: &mut Random, nodes: &[NodeId]) -> NodeSelector {
    if random.chance(0.5) { NodeSelector::Leader } else { one_of(random, nodes) }
}

pub(super) fn node_fault(who: NodeSelector, fault: NodeFault) -> FaultSpec {
    FaultSpec::Node { nodes: vec![who], fault }
}

/// Usually selects one node, and now and then several.
pub(super) fn one_or_several(
    random: &mut Random,
    nodes: &[NodeId],
    several: NodeSelector,
) -> NodeSelector {
    if random.chance(0.2) { several } else { leader_or_one(random, nodes) }
}

/// Draws a share from 1 % to `most` %.
pub(super) fn share(random: &mut Random, most: u64) -> f64 {
    (1 + random.below(most)) as f64 / 100.0
}
