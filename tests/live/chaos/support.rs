//! Helpers that inspect a cluster before, during and after a fault.

use std::collections::{BTreeMap, BTreeSet};

use kvraft::testing::Cluster;
use kvraft_chaos::{FaultSpec, NodeFault, NodeSelector};
use kvraft_control::State;
use kvraft_types::NodeId;

use crate::support::http::scrape;
use crate::support::wait::wait_until;

pub type DirectedLink = (NodeId, NodeId);

/// Metrics of each node, for inspecting its links.
pub struct Metrics(BTreeMap<NodeId, String>);

impl Metrics {
    pub fn of(cluster: &Cluster) -> Metrics {
        let nodes = cluster.status().unwrap().nodes;
        Metrics(nodes.iter().map(|node| (node.node, scrape(&node.http.to_string()))).collect())
    }

    /// Returns the links that have an active fault.
    pub fn faulty(&self) -> BTreeSet<DirectedLink> {
        let mut links = BTreeSet::new();
        for (node, text) in &self.0 {
            for line in text.lines() {
                let Some(rest) = line.strip_prefix("kvraft_link_fault_active{peer=\"") else {
                    continue;
                };
                let (peer, value) = rest.split_once("\"} ").unwrap();
                if value == "1" {
                    links.insert((*node, NodeId(peer.parse().unwrap())));
                }
            }
        }
        links
    }

    /// Returns the number of messages on all links on which faults had this effect.
    pub fn affected_messages(&self, effect: &str) -> u64 {
        let wanted = format!("effect=\"{effect}\"");
        let lines = self.0.values().flat_map(|text| text.lines());
        let lines = lines.filter(|line| {
            line.starts_with("kvraft_link_fault_messages_total{") && line.contains(&wanted)
        });
        lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
    }
}

pub fn all() -> Vec<NodeId> {
    (1..=5).map(NodeId).collect()
}

/// Checks that no fault remains in the supervisor, the nodes or their files, and that all replicas
/// agree.
pub fn assert_fully_healed(cluster: &Cluster) {
    assert_eq!(cluster.faults().unwrap(), []);
    wait_until("every node forgets its faults", || Metrics::of(cluster).faulty().is_empty());
    for id in all() {
        assert!(!cluster.directory().node(id).faults_file().exists(), "node {id}");
    }
    let client = cluster.client().unwrap();
    let written = cluster.block_on(client.put("after", "all")).unwrap().revision;
    cluster
        .wait_until("all nodes have applied and stored the same entries", |status| {
            let reports: Vec<_> = status.nodes.iter().filter_map(|it| it.report.as_ref()).collect();
            let first = reports.first().map(|it| (it.applied_index, it.state_hash.clone()));
            let is_level = |it: &&kvraft_control::NodeStatus| {
                it.revision >= written
                    && it.durable_index == it.last_index
                    && it.applied_index == it.last_index
                    && Some((it.applied_index, it.state_hash.clone())) == first
            };
            reports.len() == 5 && reports.iter().all(is_level)
        })
        .unwrap();
}

/// Returns the spec of a fault on the selected nodes.
pub fn node_fault(selector: NodeSelector, fault: NodeFault) -> FaultSpec {
    FaultSpec::Node { nodes: vec![selector], fault }
}

/// Returns a node's state according to the supervisor.
pub fn state(cluster: &Cluster, id: NodeId) -> State {
    cluster.status().unwrap().node(id).unwrap().state
}
