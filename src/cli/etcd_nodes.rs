//! The members of an etcd under the supervisor, and the nodes that run them.

use super::Global;
use super::connection::{self, local_etcd};
use super::failure::Failure;
use kvraft_config::etcd::peer_url;
use kvraft_config::{Address, NodeConfig};
use kvraft_control::SupervisorClient;
use kvraft_etcd_client::pb;
use kvraft_types::NodeId;

/// Returns the members as etcd lists them. A follower may not know the latest one yet.
pub async fn members(
    global: &Global,
    supervisor: &SupervisorClient,
) -> Result<Vec<pb::Member>, Failure> {
    let leader = supervisor.status().await?.leader;
    let client = local_etcd::client(global, leader)?.with_login(global.login.get()?);
    Ok(client.member_list(false).await?)
}

/// Returns the node that runs a member. A member has no name before its first start.
pub fn node_of(global: &Global, member: &pb::Member) -> Option<NodeId> {
    let nodes = connection::configurations(global, &connection::directory(global).ok()?).ok()?;
    let runs_it = |node: &&NodeConfig| match node.peer {
        Address::Tcp(address) => member.peer_ur_ls.contains(&peer_url(address.port())),
        Address::Unix(_) => false,
    };
    nodes.iter().find(runs_it).map(|node| node.node)
}
