//! Ports that the system assigns.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use super::{StateError, StateFile};
use kvraft_config::Address;

/// Source of ports. All of them stay bound until the last one is assigned, so that no port is
/// assigned twice.
#[derive(Default)]
pub(crate) struct PortAllocator {
    bound: Vec<TcpListener>,
    reserved: BTreeSet<u16>,
}

impl PortAllocator {
    /// Avoids the cluster's own ports. The system regards those of a stopped node as free.
    pub(crate) fn beside(state: &StateFile) -> PortAllocator {
        let tcp = |address: &Address| match address {
            Address::Tcp(address) => Some(*address),
            Address::Unix(_) => None,
        };
        let nodes = state.live().map(|(_, node)| node);
        let used = nodes.flat_map(|it| [tcp(&it.peer), tcp(&it.client), Some(it.http), it.grpc]);
        let relayed = state.clients.ports.values().flat_map(|ports| ports.values().copied());
        let reserved =
            used.flatten().chain([state.http]).chain(relayed).map(|it| it.port()).collect();
        PortAllocator { bound: Vec::new(), reserved }
    }

    pub(super) fn next(&mut self) -> Result<SocketAddr, StateError> {
        self.allocate().map_err(StateError::NoPort)
    }

    pub(crate) fn allocate(&mut self) -> io::Result<SocketAddr> {
        loop {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            let address = listener.local_addr()?;
            self.bound.push(listener);
            if !self.reserved.contains(&address.port()) {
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
