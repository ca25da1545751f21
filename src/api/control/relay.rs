//! Interface of the relay that serves named clients.
//!
//! The supervisor connects, sends a complete [`RelayConfig`], and reads a [`RelayReport`]. The
//! exchange can be repeated at any time, so either process may be replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use kvraft_chaos::client::ClientFault;
use kvraft_config::clients::Clients;
use kvraft_config::{ClusterDirectory, TlsSettings};
use kvraft_rpc::Stream;
use kvraft_types::NodeId;

const MAX_MESSAGE_BYTES: u64 = 16 << 20;

pub type Ports = BTreeMap<NodeId, SocketAddr>;

/// Number that stands for Kubernetes' API server among the nodes. No node has it.
pub const API_SERVER: NodeId = NodeId(0);

pub fn relay_socket(directory: &ClusterDirectory) -> PathBuf {
    directory.path().join("relay.sock")
}

/// Returns the file with one [`CallRecord`](crate::call_record::CallRecord) per line.
pub fn calls_file(directory: &ClusterDirectory) -> PathBuf {
    directory.path().join("calls.jsonl")
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recording {
    #[default]
    Off,
    Keys,
    KeysAndValues,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RelayConfig {
    /// Addresses at which the nodes serve etcd's API, and that of the [`API_SERVER`].
    pub nodes: Ports,
    /// Suspended nodes. The relay must not answer pings in their place.
    pub paused: BTreeSet<NodeId>,
    pub clients: BTreeMap<String, Ports>,
    pub faults: Vec<ClientFault>,
    /// Token of a user who may compact. The relay keeps the last one.
    pub token: Option<String>,
    pub tls: TlsSettings,
    pub access: Clients,
    pub recording: Recording,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RelayReport {
    pub clients: BTreeMap<String, ClientTraffic>,
    /// The configured faults, and those that this configuration has removed.
    pub faults: Vec<ClientFault>,
    /// Addresses at which the relay cannot listen.
    pub taken: Vec<SocketAddr>,
}

/// Counts since the start of the relay.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ClientTraffic {
    pub connections: u64,
    pub calls: u64,
    pub writes: u64,
}

/// Sends the only message in this direction.
pub async fn send(stream: &mut Stream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await
}

pub async fn receive<T: DeserializeOwned>(stream: &mut Stream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(MAX_MESSAGE_BYTES).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

/// Key that kvctl writes in the temporary cluster of a search, to advance the store's revision.
pub const BACKGROUND_KEY: &str = "/kvraft/background-write";
