//! Ports of the nodes for other programs.

use kvraft_control::{ClusterStatus, NodeState};

/// Lists the ports of every node in one line of text.
pub fn line(status: &ClusterStatus) -> String {
    let list = |port: fn(&NodeState) -> Option<u16>| {
        let ports = status.nodes.iter().map(|node| port(node).map(|port| port.to_string()));
        ports.map(|port| port.unwrap_or_else(|| "-".to_owned())).collect::<Vec<_>>().join(", ")
    };
    let etcd = list(|node| node.grpc.map(|at| at.port()));
    let http = list(|node| Some(node.http.port()));
    format!("ports on 127.0.0.1: etcd clients {etcd}; metrics {http}")
}
