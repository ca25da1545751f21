//! Faults whose cluster gains or loses nodes.
//!
//! A fault's links and nodes are determined when it starts. If they stayed so, a node that joins
//! would reach an isolated one, and would connect the sides of a partition. So the request is
//! resolved again after each change. Roles keep the nodes that they stood for at the start.

use std::collections::BTreeSet;

use super::{ClusterView, Fault, FaultSpec, LinkSelector, Links, Resolved};
use crate::node_selector::NodeSelector;
use kvraft_core_api::FaultModel;
use kvraft_types::NodeId;

/// Returns the fault for the nodes in `view`, or `None` if it affects none of them.
pub fn for_members(fault: &Fault, view: &ClusterView, model: FaultModel) -> Option<Fault> {
    let is_member = |selector: &NodeSelector| match selector {
        NodeSelector::Node(id) => view.all.contains(id),
        _ => true,
    };
    let mut spec = fault.resolved_spec();
    match &mut spec {
        FaultSpec::Partition { groups } => {
            place_new_nodes(fault, view, groups);
            groups.iter_mut().for_each(|group| group.retain(is_member));
            groups.retain(|group| !group.is_empty());
        }
        FaultSpec::Node { nodes, fault: kind } => {
            if kind.effects().takes_away() {
                *nodes = fault.nodes.iter().copied().map(NodeSelector::Node).collect();
            }
            nodes.retain(is_member);
        }
        FaultSpec::Isolate { nodes } => nodes.retain(is_member),
        FaultSpec::OneWay { from, to } => {
            from.retain(is_member);
            to.retain(is_member);
        }
        FaultSpec::Link { links: Links::These(links), .. } => {
            links.retain(|LinkSelector { from, to, .. }| is_member(from) && is_member(to));
        }
        _ => {}
    }
    let Resolved { links, nodes, .. } = spec.resolve(view, model).ok()?;
    if links == fault.links && nodes == fault.nodes {
        return Some(fault.clone());
    }
    let spent = fault.spent.intersection(&nodes).copied().collect();
    let affects_any = !links.is_empty() || !nodes.is_empty();
    affects_any.then(|| Fault { spec, links, nodes, spent, ..fault.clone() })
}

/// Puts new nodes on the side with the most voters, because no other side can add a member.
fn place_new_nodes(fault: &Fault, view: &ClusterView, groups: &mut [Vec<NodeSelector>]) {
    let sides = fault.groups();
    let placed: BTreeSet<NodeId> = sides.iter().flatten().copied().collect();
    let largest = sides.iter().max_by_key(|side| side.intersection(&view.voters).count());
    let Some(neighbour) = largest.and_then(BTreeSet::first) else { return };
    // If no group names that side, it is the rest, which includes the new nodes anyway.
    if let Some(group) = groups.iter_mut().find(|it| it.contains(&NodeSelector::Node(*neighbour))) {
        group.extend(view.all.difference(&placed).copied().map(NodeSelector::Node));
    }
}

/// Returns a fault of nodes without `node`, or `None` if that was its last one.
pub fn without_node(fault: &Fault, node: NodeId) -> Option<Fault> {
    let mut rest = fault.clone();
    rest.nodes.remove(&node);
    rest.spent.remove(&node);
    if let FaultSpec::Node { nodes, .. } = &mut rest.spec {
        *nodes = rest.nodes.iter().copied().map(NodeSelector::Node).collect();
    }
    (!rest.nodes.is_empty()).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::SlowCpu;
    use crate::link::Policy;
    use crate::{FaultId, Injection, NodeFault, SelectorParser};
    use NodeSelector::{All, Leader};
    use kvraft_text::spanned::SpannedText;

    /// Returns a cluster that node 1 leads. Nodes above 5 have no vote yet.
    fn view(nodes: &[u64]) -> ClusterView {
        let all: BTreeSet<NodeId> = nodes.iter().copied().map(NodeId).collect();
        let voters = all.iter().copied().filter(|id| id.0 <= 5).collect();
        let mut view = ClusterView { all, voters, leader: Some(NodeId(1)), ..Default::default() };
        view.progress.leader = view.leader;
        view
    }

    fn start(spec: FaultSpec) -> Fault {
        let injection = Injection::new(spec, "");
        injection.start(FaultId(1), &view(&[1, 2, 3, 4, 5]), FaultModel::Crash, 0).unwrap()
    }

    fn partition(text: &str) -> Fault {
        let groups = SelectorParser::default().groups(SpannedText { text, at: 0 }).unwrap();
        start(FaultSpec::Partition { groups })
    }

    fn on_all(fault: NodeFault) -> Fault {
        start(FaultSpec::Node { nodes: vec![All], fault })
    }

    #[test]
    fn a_new_node_is_affected_as_the_request_says() {
        let cut_all = FaultSpec::Link { links: Links::All, policy: Policy::cut() };
        for (fault, text, links, nodes) in [
            (partition("1,2/3,4,5"), "partition 1,2 | 3,4,5,6", 16, 0),
            (partition("1,2"), "partition 1,2 | the rest", 16, 0),
            (partition("3,4,5"), "partition 3,4,5,6 | the rest", 16, 0),
            (partition("1/2"), "partition 1 | 2 | the rest", 18, 0),
            (start(FaultSpec::Isolate { nodes: vec![Leader] }), "isolate 1", 10, 0),
            (start(cut_all), "cut on all links", 30, 0),
            (on_all(NodeFault::SlowCpu(SlowCpu { share: 0.5 })), "slow-cpu all: to 50 %", 0, 6),
        ] {
            let after = for_members(&fault, &view(&[1, 2, 3, 4, 5, 6]), FaultModel::Crash).unwrap();
            assert_eq!(after.to_string(), text);
            assert_eq!((after.links.len(), after.nodes.len()), (links, nodes), "{text}");
        }
    }

    #[test]
    fn a_removed_node_leaves_its_faults_and_the_last_one_ends_them() {
        let without_5 = |fault| for_members(&fault, &view(&[1, 2, 3, 4]), FaultModel::Crash);
        assert_eq!(without_5(partition("1,2/3,4,5")).unwrap().to_string(), "partition 1,2 | 3,4");
        assert_eq!(without_5(on_all(NodeFault::Kill)).unwrap().to_string(), "kill 1,2,3,4");
        assert_eq!(without_5(partition("5")), None);
        assert_eq!(without_5(partition("1,2,3,4")), None);
        let bridge = FaultSpec::Bridge { node: NodeSelector::Node(NodeId(5)) };
        assert_eq!(without_5(start(bridge)), None);
    }
}
