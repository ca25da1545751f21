//! Addresses of the nodes in a trial.

use std::net::SocketAddr;

use kvraft_config::Address;
use kvraft_control::{ClusterStatus, MembershipIntent, NodeState};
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
        status.nodes.iter().filter(|it| it.state.is_alive()).map(NodeEndpoints::of).collect()
    }

    /// Returns the nodes that neither join nor leave.
    pub(crate) fn members(status: &ClusterStatus) -> Vec<NodeEndpoints> {
        let members = status.nodes.iter().filter(|it| it.intent == MembershipIntent::Member);
        members.map(NodeEndpoints::of).collect()
    }

    fn of(state: &NodeState) -> NodeEndpoints {
        NodeEndpoints { node: state.node, client: state.client.clone(), grpc: state.grpc }
    }
}
