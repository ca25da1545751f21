//! Addresses of the nodes in a trial.

use std::net::SocketAddr;

use kvraft_config::Address;
use kvraft_control::ClusterStatus;
use kvraft_types::NodeId;

/// Node with its addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeEndpoints {
    pub node: NodeId,
    /// Address for the native client.
    pub client: Address,
    /// Address for etcd's API, if the node serves it.
    pub grpc: Option<SocketAddr>,
}

impl NodeEndpoints {
    /// Returns the running nodes, without those that were stopped on purpose.
    pub fn running(status: &ClusterStatus) -> Vec<NodeEndpoints> {
        let runs = status.nodes.iter().filter(|state| state.state.is_alive());
        let endpoints = |state: &kvraft_control::NodeState| NodeEndpoints {
            node: state.node,
            client: state.client.clone(),
            grpc: state.grpc,
        };
        runs.map(endpoints).collect()
    }
}
