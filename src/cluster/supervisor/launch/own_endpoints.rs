//! Whether an endpoint belongs to a cluster of this machine.

use super::has_nodes;
use crate::state::{StateFile, addresses_in};
use kvraft_config::{ClusterDirectory, Endpoint};
use kvraft_host::process::port_holder::is_taken;

/// True if `endpoint` is a socket of a node or of a named client of the cluster in `directory`.
pub fn has_endpoint(directory: &ClusterDirectory, endpoint: &Endpoint) -> bool {
    let Ok(Some(state)) = StateFile::read(directory) else { return false };
    let Some(at) = endpoint.host() else {
        return state.nodes.values().any(|node| Endpoint::Native(node.client.clone()) == *endpoint);
    };
    let is_local = at.host() == "localhost" || at.ip().is_some_and(|ip| ip.is_loopback());
    let own = addresses_in(&state).into_iter().find(|own| is_local && own.port() == at.port());
    // Another cluster may use the port of one that is down.
    own.is_some_and(|own| !is_taken(own) || has_nodes(directory).unwrap_or(false))
}
