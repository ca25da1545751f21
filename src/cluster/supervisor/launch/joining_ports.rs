//! The [chosen ports](super::ports) of a node that joins a running cluster.

use super::ports::{self, PortUse};
use crate::refusal::Refusal;
use crate::state::{StateFile, addresses_in};
use kvraft_config::{Address, ClusterDirectory};
use kvraft_host::process::port_holder::is_taken;
use kvraft_types::NodeId;

/// Gives the new node `id` its chosen ports. Fails if one is in use, because clients would look
/// for the node there.
pub(crate) fn assign_chosen_ports(
    directory: &ClusterDirectory,
    state: &mut StateFile,
    id: NodeId,
) -> Result<(), Refusal> {
    let chosen = ports::read(directory).map_err(Refusal::passed)?;
    for purpose in PortUse::ALL {
        let Some(address) = chosen.of(purpose, id) else { continue };
        if addresses_in(state).contains(&address) || is_taken(address) {
            let file = ports::path(directory);
            return Err(Refusal::ChosenPortTaken { node: id, address, file });
        }
        let Some(node) = state.nodes.get_mut(&id) else { continue };
        match purpose {
            PortUse::Client => node.grpc = Some(address),
            PortUse::Http => node.http = address,
            PortUse::Peer => node.peer = Address::Tcp(address),
            PortUse::Native => node.client = Address::Tcp(address),
        }
    }
    Ok(())
}
