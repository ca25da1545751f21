//! Ports that the system assigns.

use std::io;
use std::net::SocketAddr;

use super::{StateError, StateFile};
use kvraft_config::Address;
use kvraft_host::process::port_reservation::{choose_lasting_port, choose_port};

/// Returns the TCP addresses of the supervisor, the current nodes and the named clients.
pub(crate) fn addresses_in(state: &StateFile) -> Vec<SocketAddr> {
    let tcp = |address: &Address| match address {
        Address::Tcp(address) => Some(*address),
        Address::Unix(_) => None,
    };
    let nodes = state.live().map(|(_, node)| node);
    let used = nodes.flat_map(|it| [tcp(&it.peer), tcp(&it.client), Some(it.http), it.grpc]);
    let relayed = state.clients.ports.values().flat_map(|ports| ports.values().copied());
    used.flatten().chain([state.http]).chain(relayed).chain(state.ops_addresses.all()).collect()
}

/// Source of ports, which [stay reserved](kvraft_host::process::port_reservation).
#[derive(Default)]
pub(crate) struct PortAllocator {
    excluded: Vec<SocketAddr>,
}

impl PortAllocator {
    /// Avoids the cluster's own ports. The system regards those of a stopped cluster as free.
    pub(crate) fn beside(state: &StateFile) -> PortAllocator {
        PortAllocator { excluded: addresses_in(state) }
    }

    pub(super) fn next(&mut self) -> Result<SocketAddr, StateError> {
        self.allocate().map_err(StateError::NoPort)
    }

    pub(super) fn next_for_peers(&mut self) -> Result<SocketAddr, StateError> {
        self.choose_with(choose_lasting_port).map_err(StateError::NoPort)
    }

    pub(crate) fn allocate(&mut self) -> io::Result<SocketAddr> {
        self.choose_with(choose_port)
    }

    fn choose_with(&self, choose: fn() -> io::Result<SocketAddr>) -> io::Result<SocketAddr> {
        loop {
            let address = choose()?;
            if !self.excluded.contains(&address) {
                return Ok(address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_config::{ClusterConfig, ClusterDirectory, ClusterName, Transport};

    #[test]
    fn a_new_node_never_gets_the_port_of_a_stopped_one() {
        let config = ClusterConfig::new(ClusterName::default(), 31);
        let config = ClusterConfig { transport: Transport::Tcp, ..config };
        let state = StateFile::new(&config, &ClusterDirectory::at("/cluster").unwrap()).unwrap();
        for _ in 0..2000 {
            let new = PortAllocator::beside(&state).next().unwrap();
            for (_, node) in state.live() {
                assert!(node.http != new && node.grpc != Some(new));
                assert!(![&node.peer, &node.client].contains(&&Address::Tcp(new)));
            }
        }
    }
}
