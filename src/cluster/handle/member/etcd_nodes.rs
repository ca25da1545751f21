//! The members of an etcd under the supervisor, and the nodes that run them.

use crate::{ClusterHandle, local_etcd};
use kvraft_config::etcd::peer_url;
use kvraft_config::{Address, NodeConfig};
use kvraft_control::SupervisorClient;
use kvraft_etcd_client::pb;
use kvraft_supervisor::failure::Failure;
use kvraft_types::NodeId;

/// Returns the members as etcd lists them. A follower may not know the latest one yet.
pub async fn members(
    cluster: &ClusterHandle,
    supervisor: &SupervisorClient,
) -> Result<Vec<pb::Member>, Failure> {
    let leader = supervisor.status().await?.leader;
    let client = local_etcd::client(cluster, leader)?.with_login(cluster.login()?);
    Ok(client.member_list(false).await?)
}

/// Returns the node that runs a member. A member has no name before its first start.
pub fn node_of(cluster: &ClusterHandle, member: &pb::Member) -> Option<NodeId> {
    let nodes = cluster.configurations().ok()?;
    let runs_it = |node: &&NodeConfig| match node.peer {
        Address::Tcp(address) => member.peer_ur_ls.contains(&peer_url(address.port())),
        Address::Unix(_) => false,
    };
    nodes.iter().find(runs_it).map(|node| node.node)
}
