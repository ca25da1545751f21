//! The selector `follower`, which the sender of a request replaces with the ID of one follower.
//!
//! The other roles name a fixed set of nodes, and the supervisor resolves them. This one is a
//! choice, and depends on the command: `kill` needs a follower that runs, `start` one that does
//! not. So a supervisor gets only the ID.

use crate::catalog::ParsedFault;
use crate::client::ClientInjection;
use crate::{ClusterView, FaultSpec, InvalidFault, LinkSelector, Links, NodeSelector};
use kvraft_types::NodeId;

/// Returns a follower: if possible a preferred one, and then a voter. The lowest ID decides the
/// rest.
pub fn choose(
    view: &ClusterView,
    is_preferred: impl Fn(NodeId) -> bool,
) -> Result<NodeId, InvalidFault> {
    let followers = view.all.iter().copied().filter(|node| Some(*node) != view.leader);
    let best = followers.min_by_key(|node| (!is_preferred(*node), !view.voters.contains(node)));
    best.ok_or(InvalidFault::NoFollower)
}

/// Request, or a part of one, that may contain [`NodeSelector::Follower`].
pub trait SelectsNodes {
    fn selectors(&self) -> Vec<NodeSelector>;

    fn selects_follower(&self) -> bool {
        self.selectors().contains(&NodeSelector::Follower)
    }

    /// True if the request names a role, which only a cluster with a leader can resolve.
    fn needs_leader(&self) -> bool {
        self.selectors().into_iter().any(NodeSelector::needs_leader)
    }

    /// Fails where the parser would refuse the ID of `node` in the place of the word.
    fn replace_follower(&mut self, node: NodeId) -> Result<(), InvalidFault>;
}

/// Replaces `follower` among selectors that must all differ.
pub fn replace<'s>(
    selectors: impl IntoIterator<Item = &'s mut NodeSelector>,
    node: NodeId,
) -> Result<(), InvalidFault> {
    let mut is_listed = false;
    let mut is_replaced = false;
    for selector in selectors {
        is_listed |= *selector == NodeSelector::Node(node);
        if *selector == NodeSelector::Follower {
            *selector = NodeSelector::Node(node);
            is_replaced = true;
        }
    }
    if is_listed && is_replaced { Err(InvalidFault::FollowerListedTwice(node)) } else { Ok(()) }
}

impl SelectsNodes for FaultSpec {
    fn selectors(&self) -> Vec<NodeSelector> {
        match self {
            Self::Partition { groups } => groups.concat(),
            Self::Isolate { nodes } | Self::Node { nodes, .. } => nodes.clone(),
            Self::OneWay { from, to } => from.iter().chain(to).copied().collect(),
            Self::Bridge { node } => vec![*node],
            Self::Link { links: Links::These(links), .. } => {
                links.iter().flat_map(|link| [link.from, link.to]).collect()
            }
            Self::Link { links: Links::All, .. } | Self::Rings | Self::Hidden => Vec::new(),
        }
    }

    fn replace_follower(&mut self, node: NodeId) -> Result<(), InvalidFault> {
        match self {
            Self::Partition { groups } => replace(groups.iter_mut().flatten(), node),
            Self::Isolate { nodes } | Self::Node { nodes, .. } => replace(nodes, node),
            Self::OneWay { from, to } => replace(from, node).and(replace(to, node)),
            Self::Bridge { node: bridge } => replace([bridge], node),
            Self::Link { links: Links::These(links), .. } => {
                for LinkSelector { from, to, .. } in links {
                    replace([from, to], node)
                        .or(Err(InvalidFault::FollowerLinkedToItself(node)))?;
                }
                Ok(())
            }
            Self::Link { links: Links::All, .. } | Self::Rings | Self::Hidden => Ok(()),
        }
    }
}

impl SelectsNodes for ClientInjection {
    fn selectors(&self) -> Vec<NodeSelector> {
        let mut of_clients = self.clients.iter().flat_map(|it| it.nodes.iter().chain(&it.except));
        let has_follower = of_clients.any(|selector| *selector == NodeSelector::Follower);
        let mut selectors = self.partition.concat();
        selectors.extend(has_follower.then_some(NodeSelector::Follower));
        selectors
    }

    fn replace_follower(&mut self, node: NodeId) -> Result<(), InvalidFault> {
        // In a partition with clients, it is the supervisor that refuses a node in two groups.
        self.partition.iter_mut().flatten().try_for_each(|selector| replace([selector], node))?;
        for spec in &mut self.clients {
            replace(&mut spec.nodes, node)?;
            spec.except.iter_mut().try_for_each(|selector| replace([selector], node))?;
        }
        Ok(())
    }
}

impl SelectsNodes for ParsedFault {
    fn selectors(&self) -> Vec<NodeSelector> {
        match self {
            Self::Nodes(spec) => spec.selectors(),
            Self::Clients(injection) => injection.selectors(),
        }
    }

    fn replace_follower(&mut self, node: NodeId) -> Result<(), InvalidFault> {
        match self {
            Self::Nodes(spec) => spec.replace_follower(node),
            Self::Clients(injection) => injection.replace_follower(node),
        }
    }
}
