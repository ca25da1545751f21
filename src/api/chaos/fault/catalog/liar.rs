//! A node that lies to its peers or to its clients.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::random::node_fault;
use super::syntax::Body::Fault;
use super::syntax::NODES;
use super::{
    Argument, Effects, Engines, FaultCommand, FaultDescription, FaultKind, LastingChange, Layer,
    NodeBehaviour, NodeFault, RandomFault, Symptom,
};
use crate::{FaultSpec, InvalidFault, NodeSelector};
use kvraft_core_api::{Algorithm, Lie};
use kvraft_types::{NodeId, Random};

pub(super) static DESCRIPTION: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "liar",
        about: "Make nodes lie to their peers or clients\n\n\
                A cluster with `--consensus bft` stays correct while fewer than a third of its \
                nodes lie. Contradictory votes convict a liar: `kvctl cluster status` then \
                names it, with the evidence.\n\n\
                Raft trusts its nodes. A lying leader makes the replicas differ for good, and \
                `kvctl verify` shows it.\n\n\
                Both outlast the fault, so it needs --yes unless the cluster is temporary.",
        examples: "\
  kvctl chaos liar 3 --equivocate --yes
  kvctl chaos liar 3 --deceive-clients --yes   then compare: kvctl get k; kvctl get k --node 3
  kvctl chaos liar 4 --all --for 1m --yes",
        arguments: &[
            NODES,
            Argument("[--equivocate]", "Propose different entries to different nodes"),
            Argument(
                "[--vote-selectively]",
                "Send votes and certificates to only some nodes (bft only)",
            ),
            Argument("[--propose-nothing]", "Vote, but never propose"),
            Argument("[--answer-late]", "Send each message just before the timeout"),
            Argument("[--forget-votes]", "Cast votes that contradict earlier ones"),
            Argument("[--forge-proofs]", "Send forged certificates and accusations (bft only)"),
            Argument(
                "[--forge-history]",
                "Overstate progress, and alter the blocks and snapshots that others fetch (bft \
                 only)",
            ),
            Argument(
                "[--deceive-clients]",
                "Answer native clients with forged values and revisions",
            ),
            Argument("[--all]", "Tell all these lies (bft only)"),
        ],
        body: Fault(|it| {
            let is_chosen = |lie: &Lie| it.has("--all") || it.has(lie.flag());
            let lies = Lie::ALL.into_iter().filter(is_chosen).collect();
            it.on_nodes(NodeFault::Liar(Liar::telling(lies)))
        }),
    },
    layer: Layer::Node { label: "lying" },
    kinds: &[(FaultKind::Liar, Engines::OnlyKvraft)],
    clients_may_see: Symptom::WrongData,
    random: &[],
};

/// Makes a node lie to its peers or to its clients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Liar {
    pub lies: BTreeSet<Lie>,
}

impl Liar {
    /// Returns a node that tells `lies`, or that equivocates if there are none.
    pub fn telling(lies: BTreeSet<Lie>) -> Liar {
        Liar { lies: if lies.is_empty() { [Lie::Equivocate].into() } else { lies } }
    }
}

impl NodeBehaviour for Liar {
    fn description(&self) -> &'static FaultDescription {
        &DESCRIPTION
    }

    fn effects(&self) -> Effects {
        Effects { lies: self.lies.clone(), ..Effects::default() }
    }

    fn commands(&self, nodes: &str) -> Vec<String> {
        let flags = Vec::from_iter(self.lies.iter().map(|lie| lie.flag()));
        vec![format!("liar {nodes} {}", flags.join(" "))]
    }

    fn details(&self) -> String {
        self.lies.iter().map(|lie| lie.slug()).collect::<Vec<_>>().join(", ")
    }

    fn validate(&self) -> Result<(), InvalidFault> {
        if self.lies.is_empty() {
            return Err(InvalidFault::argument("a liar needs a lie"));
        }
        Ok(())
    }
}

/// Returns the random liar for a cluster of `algorithm`. The description does not list it, because
/// it breaks Raft.
pub fn random_liar(algorithm: Algorithm) -> &'static RandomFault {
    static TOLERATED: RandomFault = RandomFault {
        lasting_change: Some(LastingChange::Lies),
        ..RandomFault::new("liar", 4, lying_node)
    };
    static HARMFUL: RandomFault = RandomFault { min_nodes: 1, draw: lying_leader, ..TOLERATED };
    if algorithm.capabilities().signatures { &TOLERATED } else { &HARMFUL }
}

/// Draws the lies of the last node. It is always the same one, because a lie outlasts its fault:
/// the votes that the node has signed stay valid.
fn lying_node(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let mut lies = Lie::draw(random);
    lies.extend(random.chance(0.5).then_some(Lie::DeceiveClients));
    node_fault(NodeSelector::Node(nodes[nodes.len() - 1]), NodeFault::Liar(Liar { lies }))
}

fn lying_leader(random: &mut Random, _: &[NodeId]) -> FaultSpec {
    let lie = if random.chance(0.5) { Lie::Equivocate } else { Lie::DeceiveClients };
    node_fault(NodeSelector::Leader, NodeFault::Liar(Liar { lies: [lie].into() }))
}
