//! Clients of etcd's API for the selected cluster.

use std::time::Duration;

use super::{configurations, is_named_client, local_etcd};
use crate::Global;
use crate::etcd_cluster::with_timeout;
use crate::failure::Failure;
use kvraft_config::{ClusterDirectory, Endpoint, NodeConfig};
use kvraft_etcd_client::{Client, Options};

/// Creates a client without connecting. Also returns the directory of a cluster of this machine.
pub fn client(
    global: &Global,
    timeout: Duration,
) -> Result<(Client, Option<ClusterDirectory>), Failure> {
    let is_named = is_named_client() && !global.remote.endpoints.is_empty();
    let (endpoints, id, directory) = match is_named || global.remote.replaces_local_cluster() {
        true => {
            let endpoints = global.remote.endpoints.iter().map(etcd_endpoint);
            (endpoints.collect::<Result<_, _>>()?, None, None)
        }
        false => {
            let directory = super::directory(global)?;
            if local_etcd::is_named(global) {
                let client = with_timeout(&local_etcd::client(global, None)?, timeout);
                return Ok((client.with_login(global.login.get()?), Some(directory)));
            }
            let nodes = configurations(global, &directory)?;
            let id = nodes.first().map(|node| node.cluster);
            (cluster_endpoints(global, &nodes)?, id, Some(directory))
        }
    };
    let options = Options { timeout, ..Options::default() };
    let tls = global.tls.credentials(directory.as_ref())?;
    let client = Client::with_tls(endpoints, options, tls.as_ref()).map_err(Failure::usage)?;
    if let Some(id) = id {
        client.expect_cluster(id);
    }
    Ok((client.with_login(global.login.get()?), directory))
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
fn cluster_endpoints(global: &Global, nodes: &[NodeConfig]) -> Result<Vec<String>, Failure> {
    let served = |node: &NodeConfig| node.grpc.map(|address| address.to_string());
    let endpoints: Vec<String> = nodes.iter().filter_map(served).collect();
    if endpoints.is_empty() {
        let flag = global.flag();
        let failure = Failure::failed("no node of this cluster serves etcd's API yet");
        return Err(
            failure.next(format!("restart it: kvctl{flag} cluster down, kvctl{flag} cluster up"))
        );
    }
    Ok(endpoints)
}
