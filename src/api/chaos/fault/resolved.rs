//! Faults with node ids in place of roles.
//!
//! A role is resolved when the fault starts. After `partition leader`, another node soon leads, so
//! the request no longer says which node is cut off. The affected links and nodes do.

use std::collections::BTreeSet;

use super::{Fault, FaultSpec, LinkSelector, Links};
use crate::node_selector::NodeSelector;
use kvraft_types::NodeId;

type Nodes = BTreeSet<NodeId>;

/// True if the selected nodes depend on who leads, or on where they are.
fn is_role(selector: &NodeSelector) -> bool {
    !matches!(selector, NodeSelector::Node(_) | NodeSelector::All)
}

fn selectors(nodes: impl IntoIterator<Item = NodeId>) -> Vec<NodeSelector> {
    nodes.into_iter().map(NodeSelector::Node).collect()
}

impl Fault {
    /// Returns a request that has the effect of this fault, and names no role.
    pub fn resolved_spec(&self) -> FaultSpec {
        let has_role = |list: &[NodeSelector]| list.iter().any(is_role);
        match &self.spec {
            FaultSpec::Partition { groups } if has_role(&groups.concat()) => {
                FaultSpec::Partition { groups: self.groups().into_iter().map(selectors).collect() }
            }
            FaultSpec::Isolate { nodes } if has_role(nodes) => {
                FaultSpec::Isolate { nodes: selectors(self.isolated(nodes)) }
            }
            FaultSpec::OneWay { from, to } if has_role(from) || has_role(to) => {
                let (from, to): (Nodes, Nodes) = self.links.iter().copied().unzip();
                FaultSpec::OneWay { from: selectors(from), to: selectors(to) }
            }
            FaultSpec::Bridge { node } if is_role(node) => match (node, self.at_begin.leader) {
                (NodeSelector::Leader, Some(id)) => {
                    FaultSpec::Bridge { node: NodeSelector::Node(id) }
                }
                _ => self.as_link_fault(),
            },
            FaultSpec::Link { links: Links::These(links), .. }
                if links.iter().any(|link| has_role(&[link.from, link.to])) =>
            {
                self.as_link_fault()
            }
            FaultSpec::Node { nodes, fault } if has_role(nodes) => {
                FaultSpec::Node { nodes: selectors(self.nodes.clone()), fault: fault.clone() }
            }
            other => other.clone(),
        }
    }

    /// Returns the sides of a partition, the smallest first.
    pub(super) fn groups(&self) -> Vec<Nodes> {
        let all: Nodes = self.links.iter().map(|(from, _)| *from).collect();
        let side = |node: &NodeId| -> Nodes {
            all.iter().copied().filter(|other| !self.links.contains(&(*node, *other))).collect()
        };
        let mut groups = Vec::from_iter(all.iter().map(side).collect::<BTreeSet<_>>());
        groups.sort_by_key(Nodes::len);
        groups
    }

    /// Returns the nodes that were isolated. If all others were, the last node reaches nobody
    /// either, and only the request tells it from them.
    fn isolated(&self, requested: &[NodeSelector]) -> Nodes {
        let mut alone: Nodes =
            self.groups().into_iter().filter(|group| group.len() == 1).flatten().collect();
        match (requested, self.at_begin.leader) {
            ([NodeSelector::Leader], Some(leader)) => alone.retain(|node| *node == leader),
            ([NodeSelector::Followers | NodeSelector::Minority], Some(leader)) => {
                alone.remove(&leader);
            }
            _ => {}
        }
        alone
    }

    fn as_link_fault(&self) -> FaultSpec {
        let link = |(from, to): &(NodeId, NodeId)| {
            let both = self.links.contains(&(*to, *from));
            let link =
                LinkSelector { from: NodeSelector::Node(*from), to: NodeSelector::Node(*to), both };
            (!both || from < to).then_some(link)
        };
        let links = Links::These(self.links.iter().filter_map(link).collect());
        FaultSpec::Link { links, policy: self.policy.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::Policy;
    use crate::{ClusterProgress, ClusterView, FaultId, Injection, NodeFault};
    use NodeSelector::{Followers, Leader, Majority, Minority};
    use kvraft_core_api::FaultModel;

    /// Starts the fault in a cluster that node 2 leads.
    fn start(nodes: u64, spec: FaultSpec) -> Fault {
        let (all, leader) = ((1..=nodes).map(NodeId).collect::<Nodes>(), Some(NodeId(2)));
        let progress = ClusterProgress { leader, ..ClusterProgress::default() };
        let view = ClusterView { voters: all.clone(), all, leader, progress, ..Default::default() };
        let injection = Injection::new(spec, "");
        injection.start(FaultId(1), &view, FaultModel::Crash, 0).unwrap()
    }

    #[test]
    fn a_fault_names_the_nodes_that_had_the_roles() {
        let link = LinkSelector { from: Leader, to: Followers, both: true };
        let cut = FaultSpec::Link { links: Links::These(vec![link]), policy: Policy::cut() };
        for (nodes, spec, text) in [
            (3, FaultSpec::Partition { groups: vec![vec![Leader]] }, "partition 2 | 1,3"),
            (5, FaultSpec::Partition { groups: vec![vec![Majority]] }, "partition 4,5 | 1,2,3"),
            (2, FaultSpec::Isolate { nodes: vec![Leader] }, "isolate 2"),
            (3, FaultSpec::Isolate { nodes: vec![Followers] }, "isolate 1,3"),
            (5, FaultSpec::Isolate { nodes: vec![Minority] }, "isolate 4,5"),
            (3, FaultSpec::OneWay { from: vec![Leader], to: vec![Followers] }, "one-way 2 to 1,3"),
            (5, FaultSpec::Bridge { node: Leader }, "bridge 2"),
            (3, cut, "cut on 1-2,2-3"),
            (3, FaultSpec::Node { nodes: vec![Leader], fault: NodeFault::Pause }, "pause 2"),
        ] {
            let fault = start(nodes, spec);
            assert_eq!(fault.to_string(), text);
            let again = start(nodes, fault.resolved_spec());
            assert_eq!((again.links, again.nodes), (fault.links, fault.nodes), "{text}");
        }
    }
}
