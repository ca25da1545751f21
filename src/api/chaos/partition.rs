//! Links that each kind of partition cuts.
//!
//! A cut link is a pair (from, to). A link that is cut in both directions occurs twice.

use std::collections::BTreeSet;

use super::DirectedLink;
use kvraft_core_api::FaultModel;
use kvraft_types::NodeId;

type Nodes = BTreeSet<NodeId>;
type Cut = BTreeSet<DirectedLink>;

/// Returns every link between two of `groups`. Nodes outside of all groups form another one.
pub fn partition(groups: &[Nodes], all: &Nodes) -> Cut {
    let rest: Nodes =
        all.iter().filter(|id| !groups.iter().any(|group| group.contains(id))).copied().collect();
    let groups: Vec<&Nodes> = groups.iter().chain([&rest]).collect();
    let mut cut = Cut::new();
    for (at, here) in groups.iter().enumerate() {
        for there in &groups[at + 1..] {
            cut.extend(both_ways(here, there));
        }
    }
    cut
}

/// Returns every link of each of `nodes`, including those between them.
pub fn isolate(nodes: &Nodes, all: &Nodes) -> Cut {
    both_ways(nodes, all).collect()
}

/// Returns the links from `from` to `to`. The opposite direction works.
pub fn one_way(from: &Nodes, to: &Nodes) -> Cut {
    let pairs = from.iter().flat_map(|from| to.iter().map(|to| (*from, *to)));
    pairs.filter(|(from, to)| from != to).collect()
}

/// Returns the links to cut so that each node reaches only its neighbours on a ring. Each of them
/// reaches a quorum, and no two reach the same one.
pub fn rings(all: &Nodes, model: FaultModel) -> Result<Cut, String> {
    let ring: Vec<NodeId> = all.iter().copied().collect();
    let count = ring.len();
    if count < 4 {
        return Err(format!(
            "rings need at least four nodes: with {count}, either two majorities are the same or \
             all nodes reach each other"
        ));
    }
    // A node is part of its own quorum. Half of the others are on each side.
    let reach = (model.quorum(count) - 1).div_ceil(2);
    let mut cut = Cut::new();
    for (index, from) in ring.iter().enumerate() {
        for (other, to) in ring.iter().enumerate() {
            let distance = index.abs_diff(other).min(count - index.abs_diff(other));
            if distance > reach {
                cut.insert((*from, *to));
            }
        }
    }
    Ok(cut)
}

/// Returns the links between two halves. `bridge` still reaches both.
pub fn bridge(bridge: NodeId, all: &Nodes) -> Result<Cut, String> {
    let rest: Vec<NodeId> = all.iter().copied().filter(|id| *id != bridge).collect();
    if rest.len() < 2 {
        return Err("a bridge needs two sides, so at least three nodes".to_owned());
    }
    let (left, right) = rest.split_at(rest.len() / 2);
    let set = |half: &[NodeId]| half.iter().copied().collect::<Nodes>();
    Ok(both_ways(&set(left), &set(right)).collect())
}

fn both_ways(here: &Nodes, there: &Nodes) -> impl Iterator<Item = DirectedLink> {
    one_way(here, there).into_iter().chain(one_way(there, here))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(ids: impl IntoIterator<Item = u64>) -> Nodes {
        ids.into_iter().map(NodeId).collect()
    }

    fn pairs(cut: &Cut) -> Vec<(u64, u64)> {
        cut.iter().map(|(from, to)| (from.0, to.0)).collect()
    }

    /// Returns the nodes that `from` still reaches, including itself.
    fn sees(cut: &Cut, from: u64, all: &Nodes) -> Nodes {
        all.iter().copied().filter(|to| !cut.contains(&(NodeId(from), *to))).collect()
    }

    #[test]
    fn a_partition_puts_unlisted_nodes_in_their_own_group() {
        let all = nodes(1..=5);
        let cut = partition(&[nodes([1, 2])], &all);
        assert_eq!(sees(&cut, 1, &all), nodes([1, 2]));
        assert_eq!(sees(&cut, 4, &all), nodes([3, 4, 5]));
        assert_eq!(cut, partition(&[nodes([1, 2]), nodes([3, 4, 5])], &all));
        let three = partition(&[nodes([1]), nodes([2])], &all);
        assert_eq!(sees(&three, 1, &all), nodes([1]));
        assert_eq!(sees(&three, 5, &all), nodes([3, 4, 5]));
    }

    #[test]
    fn one_way_cuts_one_direction_and_isolate_cuts_both() {
        let cut = one_way(&nodes([1]), &nodes([1, 2, 3]));
        assert_eq!(pairs(&cut), [(1, 2), (1, 3)]);
        let alone = isolate(&nodes([1, 2]), &nodes(1..=3));
        assert_eq!(pairs(&alone), [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)]);
    }

    #[test]
    fn each_node_on_a_ring_reaches_a_different_majority() {
        for count in 4..=9 {
            let all = nodes(1..=count);
            let cut = rings(&all, FaultModel::Crash).unwrap();
            assert!(cut.iter().all(|(from, to)| cut.contains(&(*to, *from))), "both ways");
            let seen: Vec<Nodes> = (1..=count).map(|from| sees(&cut, from, &all)).collect();
            assert!(seen.iter().all(|seen| seen.len() as u64 > count / 2), "{count}: {seen:?}");
            let all_differ = seen.iter().collect::<BTreeSet<_>>().len() == seen.len();
            assert!(all_differ, "{count}: {seen:?}");
        }
        assert!(rings(&nodes(1..=3), FaultModel::Crash).unwrap_err().contains("at least four"));
    }

    #[test]
    fn a_bridge_sees_both_sides() {
        let all = nodes(1..=5);
        let cut = bridge(NodeId(3), &all).unwrap();
        assert_eq!(sees(&cut, 3, &all), all);
        assert_eq!(sees(&cut, 1, &all), nodes([1, 2, 3]));
        assert_eq!(sees(&cut, 5, &all), nodes([3, 4, 5]));
        assert!(bridge(NodeId(1), &nodes([1, 2])).is_err());
    }
}
