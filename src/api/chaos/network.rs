//! The normal network of a cluster in regions. Its delays are no faults: nothing heals them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::fault_table::{FaultTableEntry, NETWORK_ID};
use crate::link::Policy;
use kvraft_config::{Region, Regions, RoundTrips};
use kvraft_types::NodeId;

/// The default has no regions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Network {
    pub regions: Option<Regions>,
    pub round_trips: RoundTrips,
    pub nodes: BTreeMap<NodeId, Region>,
    /// Named clients. One without a region is next to every node.
    pub clients: BTreeMap<String, Region>,
}

impl Network {
    pub fn is_unused(&self) -> bool {
        self.regions.is_none()
    }

    /// Forgets the nodes that have left. Each new one goes to the first region that has fewer nodes
    /// than planned, or else to the smallest.
    pub fn follow_members(&mut self, members: &BTreeSet<NodeId>) {
        let Some(regions) = &self.regions else { return };
        self.nodes.retain(|node, _| members.contains(node));
        for node in members {
            let size = |region: &Region| self.nodes.values().filter(|own| *own == region).count();
            let planned = || regions.sizes().iter().filter(|(_, nodes)| *nodes > 0);
            let lacking = planned().find(|(region, nodes)| size(region) < *nodes as usize);
            let smallest = planned().min_by_key(|(region, _)| size(region));
            if let Some((region, _)) = lacking.or(smallest) {
                self.nodes.entry(*node).or_insert(*region);
            }
        }
    }

    /// Returns the time that a message takes from a region to a node, or back.
    pub fn delay(&self, from: Option<&Region>, to: NodeId) -> Duration {
        let regions = from.zip(self.nodes.get(&to));
        regions.map_or(Duration::ZERO, |(from, to)| self.round_trips.between(*from, *to) / 2)
    }

    /// Returns the policy of a link, unless it has no delay.
    pub fn policy(&self, from: NodeId, to: NodeId) -> Option<Policy> {
        let delay = self.delay(self.nodes.get(&from), to);
        (from != to && !delay.is_zero()).then(|| Policy { delay, ..Policy::default() })
    }

    /// Returns the longest round trip from a node to another one.
    pub fn distance(&self, node: NodeId) -> Duration {
        let delays = self.nodes.keys().map(|other| self.delay(self.nodes.get(&node), *other));
        delays.max().unwrap_or_default() * 2
    }

    /// Returns the entries with which a node delays its messages.
    pub fn table_entries(&self, from: NodeId) -> impl Iterator<Item = FaultTableEntry> {
        self.nodes.keys().filter_map(move |to| {
            Some(FaultTableEntry {
                id: NETWORK_ID,
                to: [*to].into(),
                policy: self.policy(from, *to)?,
                own: None,
                flap: None,
                since_millis: 0,
                until_millis: None,
            })
        })
    }

    /// Returns true if a named client cannot reach a node. The client shares the links of its
    /// region's nodes, so it is cut off if all of them are.
    pub fn cuts_off(&self, client: &str, to: NodeId, is_cut: impl Fn(NodeId) -> bool) -> bool {
        let region = self.clients.get(client);
        let neighbours = || self.nodes.iter().filter(|(_, own)| Some(*own) == region);
        neighbours().count() > 0 && neighbours().all(|(node, _)| *node != to && is_cut(*node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn regions_after(changes: &[&[u64]]) -> String {
        let regions = Some("eu=2,lab=0,us=2,ap=1".parse().unwrap());
        let mut network = Network { regions, ..Network::default() };
        for members in changes {
            network.follow_members(&members.iter().copied().map(NodeId).collect());
        }
        Vec::from_iter(network.nodes.values().map(Region::to_string)).join(" ")
    }

    #[test]
    fn a_new_node_takes_the_place_of_one_that_has_left() {
        let five: &[u64] = &[1, 2, 3, 4, 5];
        assert_eq!(regions_after(&[five]), "eu eu us us ap");
        assert_eq!(regions_after(&[five, &[1, 2, 4, 5, 6]]), "eu eu us ap us");
        assert_eq!(regions_after(&[five, &[1, 2, 3, 4, 5, 6]]), "eu eu us us ap ap");
    }
}
