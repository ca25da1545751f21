//! Clients of etcd's API for the selected cluster.

use std::time::Duration;

use super::etcd_cluster::with_timeout;
use super::{ClusterHandle, HandleError, Kind, local_etcd};
use kvraft_config::{ClusterDirectory, Endpoint, NodeConfig};
use kvraft_etcd_client::{Client, Options, is_etcd};

/// Creates a client without connecting. Also returns the directory of a cluster of this machine.
pub fn client(
    cluster: &ClusterHandle,
    timeout: Duration,
) -> Result<(Client, Option<ClusterDirectory>), HandleError> {
    let selection = &cluster.selection;
    let (endpoints, id, directory) = if selection.is_relayed() || selection.replaces_local_cluster {
        let endpoints = selection.endpoints.iter().map(etcd_endpoint);
        (endpoints.collect::<Result<_, _>>()?, None, None)
    } else {
        let directory = cluster.directory()?;
        if let Kind::LocalEtcd = cluster.kind {
            let client = with_timeout(&local_etcd::client(cluster, None)?, timeout);
            return Ok((client.with_login(cluster.login()?), Some(directory)));
        }
        let nodes = cluster.configurations()?;
        let id = nodes.first().map(|node| node.cluster);
        (cluster_endpoints(cluster, &nodes)?, id, Some(directory))
    };
    let options = Options::default().with_timeout(timeout);
    let tls = cluster.credentials(directory.as_ref())?;
    let client = Client::with_tls(endpoints, options, tls.as_ref());
    let client = client.map_err(HandleError::InvalidEndpoints)?;
    if let Some(id) = id {
        client.expect_cluster(id);
    }
    Ok((client.with_login(cluster.login()?), directory))
}

/// Same as [`client`], but the endpoints may also be the native sockets of a cluster of this
/// machine, whose nodes serve etcd's API at other addresses.
pub async fn maintenance_client(
    cluster: &ClusterHandle,
    timeout: Duration,
) -> Result<(Client, Option<ClusterDirectory>), HandleError> {
    let Some(addresses) = addresses_beside_sockets(cluster).await else {
        return client(cluster, timeout);
    };
    let options = Options::default().with_timeout(timeout);
    let client = Client::with_tls(addresses, options, cluster.credentials(None)?.as_ref());
    Ok((client.map_err(HandleError::InvalidEndpoints)?.with_login(cluster.login()?), None))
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

fn etcd_endpoint(endpoint: &Endpoint) -> Result<String, HandleError> {
    match endpoint {
        Endpoint::Host { .. } => Ok(endpoint.to_string()),
        Endpoint::Native(_) => endpoint
            .host()
            .map(String::from)
            .ok_or_else(|| HandleError::NativeEndpoint(endpoint.clone())),
    }
}

/// Returns the addresses at which the nodes serve etcd's API.
fn cluster_endpoints(
    cluster: &ClusterHandle,
    nodes: &[NodeConfig],
) -> Result<Vec<String>, HandleError> {
    let served = |node: &NodeConfig| node.grpc.map(|address| address.to_string());
    let endpoints: Vec<String> = nodes.iter().filter_map(served).collect();
    if endpoints.is_empty() {
        return Err(HandleError::NoEtcdApi(cluster.selection.clone()));
    }
    Ok(endpoints)
}
