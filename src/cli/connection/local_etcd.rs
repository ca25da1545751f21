//! Connections to a cluster of this machine whose nodes serve only etcd's API.

use super::{configurations, directory, engine, is_named_client, not_running, select_addresses};
use crate::Global;
use crate::failure::{Exit, Failure};
use kvraft_config::etcd::{PROCESS_NAME, data_directory};
use kvraft_config::{Address, Endpoint, NodeConfig};
use kvraft_etcd_client::{Client, Options};
use kvraft_supervisor::engine::Feature;
use kvraft_types::NodeId;

/// True if `--name` selects such a cluster, and no endpoints replace it.
pub fn is_named(global: &Global) -> bool {
    !engine(global).supports(Feature::NativeApi)
}

/// True if data commands go to that cluster. The environment may have the sockets of another one.
pub fn is_selected(global: &Global) -> bool {
    let is_own = |endpoint: &Endpoint| {
        let nodes = directory(global).and_then(|it| configurations(global, &it));
        let mut ports = nodes.iter().flatten().filter_map(|node| node.grpc);
        ports.any(|port| *endpoint == Endpoint::Native(Address::Tcp(port)))
    };
    is_named(global) && (is_named_client() || global.remote.endpoints.iter().all(is_own))
}

/// Creates a client without a login for the cluster, or for one of its nodes.
pub fn client(global: &Global, node: Option<NodeId>) -> Result<Client, Failure> {
    let nodes = configurations(global, &directory(global)?)?;
    let relayed = global.remote.endpoints.iter().filter_map(Endpoint::host).map(String::from);
    let all: Vec<_> = match is_named_client() && !global.remote.endpoints.is_empty() {
        true => nodes.iter().map(|it| it.node).zip(relayed.map(Some)).collect(),
        false => nodes.iter().map(|it| (it.node, endpoint_if_running(it))).collect(),
    };
    let endpoints = Vec::from_iter(select_addresses(&all, node)?.into_iter().flatten());
    let what = match node {
        _ if !endpoints.is_empty() => {
            return Client::new(endpoints, Options::default()).map_err(Failure::usage);
        }
        _ if !directory(global)?.supervisor_socket().exists() => return Err(not_running(global)),
        Some(node) => format!("node {node} is not running"),
        None => "no node is running".to_owned(),
    };
    Err(Failure::new(Exit::NoQuorum, what)
        .next(format!("check the nodes: kvctl{} cluster status", global.flag())))
}

/// Another etcd may have taken the port of a member that is down, and would accept its requests.
fn endpoint_if_running(node: &NodeConfig) -> Option<String> {
    let found = kvraft_process::running(PROCESS_NAME, &data_directory(&node.directory)).ok()?;
    found.first().and(node.grpc).map(|address| address.to_string())
}
