//! Connections to a cluster of this machine whose nodes serve only etcd's API.

use super::nodes::select_addresses;
use super::{ClusterHandle, Kind};
use kvraft_config::etcd::{PROCESS_NAME, data_directory};
use kvraft_config::{Address, Endpoint, NodeConfig};
use kvraft_etcd_client::{Client, Options};
use kvraft_supervisor::failure::Failure;
use kvraft_types::NodeId;

/// True if data commands go to such a cluster. The environment may have the sockets of another one.
pub fn serves_data(cluster: &ClusterHandle) -> bool {
    let is_own = |endpoint: &Endpoint| {
        let nodes = cluster.configurations();
        let mut ports = nodes.iter().flatten().filter_map(|node| node.grpc);
        ports.any(|port| *endpoint == Endpoint::Native(Address::Tcp(port)))
    };
    matches!(cluster.kind, Kind::LocalEtcd)
        && (cluster.selection.is_named_client || cluster.selection.endpoints.iter().all(is_own))
}

/// Creates a client without a login for the cluster, or for one of its nodes.
pub fn client(cluster: &ClusterHandle, node: Option<NodeId>) -> Result<Client, Failure> {
    let nodes = cluster.configurations()?;
    let selection = &cluster.selection;
    let all: Vec<_> = if selection.is_relayed() {
        let relayed = selection.endpoints.iter().filter_map(Endpoint::host).map(String::from);
        nodes.iter().map(|it| it.node).zip(relayed.map(Some)).collect()
    } else {
        nodes.iter().map(|it| (it.node, endpoint_if_running(it))).collect()
    };
    let endpoints = Vec::from_iter(select_addresses(&all, node)?.into_iter().flatten());
    if !endpoints.is_empty() {
        Client::new(endpoints, Options::default()).map_err(Failure::usage)
    } else if cluster.directory()?.supervisor_socket().exists() {
        let why = match node {
            Some(node) => format!("node {node} is not running"),
            None => "no node is running".to_owned(),
        };
        Err(Failure::no_quorum(why)
            .suggest("check the nodes", selection.kvctl.command("cluster status")))
    } else {
        Err(selection.not_running())
    }
}

/// Another etcd may have taken the port of a member that is down, and would accept its requests.
fn endpoint_if_running(node: &NodeConfig) -> Option<String> {
    let found =
        kvraft_host::process::running(PROCESS_NAME, &data_directory(&node.directory)).ok()?;
    found.first().and(node.grpc).map(|address| address.to_string())
}
