//! The nodes of the cluster, as the supervisor's files describe them.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context, Result, bail};

use kvraft_config::{Address, ClusterDirectory, NodeConfig};
use kvraft_types::NodeId;

pub struct Peers {
    pub directory: ClusterDirectory,
}

impl Peers {
    pub fn new(own: &NodeConfig) -> Result<Peers> {
        // `<directory>/nodes/<id>`
        let cluster = own.directory.ancestors().nth(2).context("the node is in no cluster")?;
        Ok(Peers { directory: ClusterDirectory::at(cluster)? })
    }

    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        let entries = fs::read_dir(self.directory.nodes()).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok().map(NodeId))
    }

    /// Returns the node with this peer port.
    pub fn at(&self, port: u16) -> Option<NodeId> {
        self.nodes().find(|node| self.address_of(*node).is_some_and(|peer| peer.port() == port))
    }

    /// Returns the peer address of a node that was not removed.
    pub fn address_of(&self, node: NodeId) -> Option<SocketAddr> {
        tcp(&NodeConfig::read(&self.directory.node(node).node_toml()).ok()?.peer).ok()
    }
}

pub fn tcp(address: &Address) -> Result<SocketAddr> {
    match address {
        Address::Tcp(address) => Ok(*address),
        Address::Unix(_) => bail!("etcd needs a TCP port instead of {address}"),
    }
}

pub fn peer_url(address: &Address) -> Result<String> {
    Ok(kvraft_config::etcd::peer_url(tcp(address)?.port()))
}
