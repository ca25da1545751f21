//! Clients of etcd's API for the selected cluster.

use std::time::Duration;

use futures::FutureExt;

use super::etcd_cluster::with_timeout;
use super::{ClusterHandle, Kind, local_etcd};
use kvraft_config::{ClusterDirectory, Endpoint, NodeConfig};
use kvraft_control::SupervisorClient;
use kvraft_etcd_client::{Client, Options, is_etcd};
use kvraft_supervisor::failure::Failure;

/// Creates a client without connecting. Also returns the directory of a cluster of this machine.
pub fn client(
    cluster: &ClusterHandle,
    timeout: Duration,
) -> Result<(Client, Option<ClusterDirectory>), Failure> {
    let selection = &cluster.selection;
    let (endpoints, id, directory) = if selection.is_relayed() || selection.replaces_local_cluster {
        let endpoints = selection.endpoints.iter().map(etcd_endpoint);
        (endpoints.collect::<Result<_, _>>()?, None, None)
    } else {
        let directory = cluster.directory()?;
        if let Kind::LocalEtcd = cluster.kind {
            let client = local_etcd::client(cluster, None)?;
            return Ok((for_commands(cluster, &client, timeout)?, Some(directory)));
        }
        let nodes = cluster.configurations()?;
        let id = nodes.first().map(|node| node.cluster);
        (cluster_endpoints(cluster, &nodes)?, id, Some(directory))
    };
    let client = for_endpoints(cluster, endpoints, directory.as_ref(), timeout)?;
    if let Some(id) = id {
        client.expect_cluster(id);
    }
    Ok((client, directory))
}

fn for_endpoints(
    cluster: &ClusterHandle,
    endpoints: Vec<String>,
    directory: Option<&ClusterDirectory>,
    timeout: Duration,
) -> Result<Client, Failure> {
    let tls = cluster.credentials(directory)?;
    let client = Client::with_tls(endpoints, Options::default(), tls.as_ref());
    for_commands(cluster, &client.map_err(Failure::usage)?, timeout)
}

/// Returns a client that acts as the command's user, at a member that counts.
pub fn for_commands(
    cluster: &ClusterHandle,
    client: &Client,
    timeout: Duration,
) -> Result<Client, Failure> {
    let client = with_timeout(client, timeout).with_login(cluster.login()?);
    // The relay would take the probes for calls of the user's program, and aim faults at them.
    if cluster.selection.is_relayed() {
        return Ok(client);
    }
    let directory = cluster.directory().ok().filter(|_| !cluster.selection.replaces_local_cluster);
    Ok(client.preferring_quorum(absent_endpoints(directory).map(Option::unwrap_or_default)))
}

/// Asks the supervisor, if there is one, for the endpoints of the nodes that reach no quorum.
async fn absent_endpoints(directory: Option<ClusterDirectory>) -> Option<Vec<String>> {
    let supervisor = SupervisorClient::connect(&directory?.supervisor_address()).await.ok()?;
    let status = supervisor.status().await.ok()?;
    let roster = status.roster();
    let absent = status.nodes.iter().filter(|state| !roster.reaches_quorum(state.node));
    Some(absent.filter_map(|state| Some(state.grpc?.to_string())).collect())
}

/// Same as [`client`], but the endpoints may also be the native sockets of a cluster of this
/// machine, whose nodes serve etcd's API at other addresses.
pub async fn maintenance_client(
    cluster: &ClusterHandle,
    timeout: Duration,
) -> Result<(Client, Option<ClusterDirectory>), Failure> {
    match addresses_beside_sockets(cluster).await {
        Some(addresses) => Ok((for_endpoints(cluster, addresses, None, timeout)?, None)),
        None => client(cluster, timeout),
    }
}

/// Asks the nodes at the endpoints where they serve etcd's API. Returns `None` unless they are
/// native sockets of this machine. A standalone node serves both APIs at one port.
async fn addresses_beside_sockets(cluster: &ClusterHandle) -> Option<Vec<String>> {
    let selection = &cluster.selection;
    let is_socket = |endpoint: &Endpoint| matches!(endpoint, Endpoint::Native(_));
    if !selection.replaces_local_cluster || !selection.endpoints.iter().all(is_socket) {
        return None;
    }
    let status = match cluster.kind {
        Kind::Attached(_) => cluster.status().await.ok()?,
        _ => cluster.attach(None, Duration::ZERO).await.ok()?.status().await.ok()?,
    };
    let address_of = |endpoint: &Endpoint| {
        let node =
            status.nodes.iter().find(|it| Endpoint::Native(it.client.clone()) == *endpoint)?;
        Some(node.grpc.filter(|address| address.ip().is_loopback())?.to_string())
    };
    let addresses = Vec::from_iter(selection.endpoints.iter().filter_map(address_of));
    // A node that is down tells no address.
    (!addresses.is_empty()).then_some(addresses)
}

/// Returns the endpoint that answers, if the user has named endpoints and they are a real etcd's.
pub async fn endpoint_of_etcd(cluster: &ClusterHandle) -> Option<String> {
    if cluster.selection.endpoints.is_empty() {
        return None;
    }
    // Other endpoints speak only kvraft's own protocol.
    let (client, _) = client(cluster, Options::default().timeout).ok()?;
    is_etcd(&client).await.then(|| client.endpoint().to_owned())
}

fn etcd_endpoint(endpoint: &Endpoint) -> Result<String, Failure> {
    match endpoint {
        Endpoint::Host { .. } => Ok(endpoint.to_string()),
        Endpoint::Native(_) => endpoint.host().map(String::from).ok_or_else(|| {
            Failure::usage(format!("{endpoint} does not serve etcd's API: use HOST:PORT"))
        }),
    }
}

/// Returns the addresses at which the nodes serve etcd's API.
fn cluster_endpoints(
    cluster: &ClusterHandle,
    nodes: &[NodeConfig],
) -> Result<Vec<String>, Failure> {
    let served = |node: &NodeConfig| node.grpc.map(|address| address.to_string());
    let endpoints: Vec<String> = nodes.iter().filter_map(served).collect();
    if endpoints.is_empty() {
        return Err(cluster.selection.lacks_etcd_api());
    }
    Ok(endpoints)
}
