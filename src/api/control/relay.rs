//! Interface of the relay that serves named clients.
//!
//! The supervisor connects, sends a complete [`RelayConfig`], and reads a [`RelayReport`]. The
//! exchange can be repeated at any time, so either process may be replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use kvraft_chaos::client::ClientFault;
use kvraft_config::clients::Clients;
use kvraft_config::{ClusterDirectory, RequestSettings, TlsSettings};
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
    /// Links of the clients that live in regions.
    pub links: BTreeMap<String, BTreeMap<NodeId, RegionLink>>,
    pub faults: Vec<ClientFault>,
    /// Token of a user who may compact. The relay keeps the last one.
    pub token: Option<String>,
    pub tls: TlsSettings,
    pub access: Clients,
    /// The relay reads no request that exceeds these.
    pub limits: RequestSettings,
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

/// Way from a client's region to a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionLink {
    /// Delay in each direction.
    pub delay: Duration,
    pub is_cut: bool,
}

/// Counts since the start of the relay.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientTraffic {
    pub connections: u64,
    pub calls: u64,
    pub writes: u64,
    /// Calls with a single response that have ended, by their latency in microseconds.
    pub served: BTreeMap<u64, u64>,
    pub failed: BTreeMap<u64, u64>,
    /// Number of places at which bytes wait behind a cut now. The relay sees no calls in those.
    pub held: u64,
}

impl ClientTraffic {
    /// Rounds the latency up to two digits, which limits the size of the maps.
    pub fn count_call(&mut self, latency: Duration, has_failed: bool) {
        let micros = latency.as_micros() as u64;
        let unit = 10_u64.pow(micros.max(10).ilog10() - 1);
        let counts = if has_failed { &mut self.failed } else { &mut self.served };
        *counts.entry(micros.next_multiple_of(unit)).or_default() += 1;
    }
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
