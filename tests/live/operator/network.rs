//! The model's network: which links the faults cut, and which nodes can form a quorum.

use super::step::{LinkFault, Node, Nodes};

/// Service that the cluster can give its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Service {
    /// These nodes are a quorum, reach each other and reach no other running node. All of them
    /// serve clients, a learner only with local reads.
    Whole(Nodes),
    /// A quorum reaches each other, and other nodes reach only a part of it. Some node serves.
    Partial,
    /// No quorum is connected, not even through other nodes.
    None,
    /// The answer depends on who leads, or on the moment.
    Unknown,
}

impl LinkFault {
    /// True if the fault blocks the messages from `from` to `to`, two different `members`.
    pub fn cuts(&self, from: Node, to: Node, members: &Nodes, quorum: usize) -> bool {
        let rank = |node: Node| members.range(..node).count();
        match self {
            LinkFault::Partition { sides, .. } => {
                !sides.iter().any(|side| side.contains(&from) && side.contains(&to))
            }
            LinkFault::Isolate(node) => [from, to].contains(node),
            LinkFault::OneWay { from: sender, to: receiver } => (from, to) == (*sender, *receiver),
            LinkFault::Cut(one, other) => [(*one, *other), (*other, *one)].contains(&(from, to)),
            LinkFault::Bridge(bridge) => {
                let half = (members.len() - 1) / 2;
                let is_left = |node: Node| rank(node) - usize::from(node > *bridge) < half;
                ![from, to].contains(bridge) && is_left(from) != is_left(to)
            }
            LinkFault::Rings => {
                let distance = rank(from).abs_diff(rank(to));
                distance.min(members.len() - distance) > quorum / 2
            }
            LinkFault::Delay | LinkFault::Loss => false,
        }
    }

    /// True if the fault still means something in a cluster of these members.
    pub fn applies_to(&self, members: &Nodes) -> bool {
        match self {
            LinkFault::Partition { sides, .. } => {
                sides.iter().filter(|side| !side.is_disjoint(members)).count() > 1
            }
            LinkFault::Isolate(node) => members.contains(node),
            LinkFault::OneWay { from: one, to: other } | LinkFault::Cut(one, other) => {
                one != other && members.contains(one) && members.contains(other)
            }
            LinkFault::Bridge(node) => members.contains(node) && members.len() >= 3,
            LinkFault::Rings => members.len() >= 4,
            LinkFault::Delay | LinkFault::Loss => true,
        }
    }
}

/// Predicts the service of the nodes that are `running`. The `unsteady` ones come and go.
pub fn service(
    running: &Nodes,
    unsteady: &Nodes,
    quorum: usize,
    is_cut: impl Fn(Node, Node) -> bool,
) -> Service {
    let present: Nodes = running.union(unsteady).copied().collect();
    let touch = |one: Node, other: Node| !is_cut(one, other) || !is_cut(other, one);
    let components = present.iter().map(|node| component(*node, &present, touch));
    let Some(largest) = components.max_by_key(Nodes::len).filter(|it| it.len() >= quorum) else {
        return Service::None;
    };
    let is_clique = |nodes: &Nodes| {
        nodes.iter().all(|from| nodes.iter().all(|to| from == to || !is_cut(*from, *to)))
    };
    let steady: Nodes = largest.intersection(running).copied().collect();
    if steady.len() >= quorum && is_clique(&largest) {
        return Service::Whole(steady);
    }
    match subsets(&steady).any(|nodes| nodes.len() == quorum && is_clique(&nodes)) {
        true => Service::Partial,
        false => Service::Unknown,
    }
}

/// Adds the running `learners` to the service of the voters.
pub fn with_learners(
    service: Service,
    learners: &Nodes,
    is_cut: impl Fn(Node, Node) -> bool,
) -> Service {
    let Service::Whole(voters) = service else { return service };
    let mut serving = voters.clone();
    for learner in learners {
        let links = voters.iter().flat_map(|it| [(*it, *learner), (*learner, *it)]);
        let cuts = links.filter(|(from, to)| is_cut(*from, *to)).count();
        if cuts == 0 {
            serving.insert(*learner);
        } else if cuts < 2 * voters.len() {
            return Service::Partial;
        }
    }
    Service::Whole(serving)
}

fn component(first: Node, all: &Nodes, touch: impl Fn(Node, Node) -> bool) -> Nodes {
    let mut found = Nodes::from([first]);
    while let Some(next) =
        all.difference(&found).copied().find(|next| found.iter().any(|it| touch(*it, *next)))
    {
        found.insert(next);
    }
    found
}

fn subsets(nodes: &Nodes) -> impl Iterator<Item = Nodes> {
    (0..1u32 << nodes.len()).map(|bits| {
        let chosen = nodes.iter().enumerate().filter(|(position, _)| bits >> position & 1 == 1);
        chosen.map(|(_, node)| *node).collect()
    })
}
