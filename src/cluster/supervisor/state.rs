//! `supervisor.json`: persistent state, with which a new supervisor can take over.
//!
//! The file is replaced atomically after every relevant change. Assigned ports stay the same,
//! unless another process takes one while it is not in use. Processes may have ended since: a
//! recorded one is accepted only if boot, pid and start time still match (see
//! [`process`](kvraft_host::process)).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::fault_ledger::{ChaosState, ClientState};
use crate::monitoring::{MonitoringAddresses, MonitoringSettings};
use kvraft_config::{
    Address, ClusterConfig, ClusterDirectory, Member, Members, NodeConfig, NodeDirectory, NodeTls,
    TlsMode, Transport, replace_file, rescue_directory, rescued_files,
};
use kvraft_host::ca as certificates;
use kvraft_host::process::Identity;
use kvraft_types::{ClusterId, NodeId};

mod port_allocator;
mod position;

pub(super) use port_allocator::{PortAllocator, addresses_in};
pub(super) use position::Position;

/// Version of the file format.
pub(super) const VERSION: u32 = 1;

/// Intended state of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    Up,
    /// The cluster was taken down or is going down. None of its processes should run.
    Down,
}

/// Contents of `supervisor.json`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StateFile {
    pub version: u32,
    /// Version of kvraft that wrote the file.
    #[serde(default)]
    pub build: String,
    pub cluster: ClusterId,
    pub transport: Transport,
    pub mode: Mode,
    /// Process of the last supervisor.
    pub supervisor: Option<Identity>,
    /// Address of the supervisor's metrics.
    pub http: SocketAddr,
    pub nodes: BTreeMap<NodeId, NodeRecord>,
    /// Farthest durable position of each node's log.
    #[serde(default)]
    pub(super) reached: BTreeMap<NodeId, Position>,
    /// Injected faults.
    #[serde(default)]
    pub(super) chaos: ChaosState,
    #[serde(default, skip_serializing_if = "ClientState::is_unused")]
    pub(super) clients: ClientState,
    /// Settings of the sidecars.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ops: Option<MonitoringSettings>,
    #[serde(default, skip_serializing_if = "MonitoringAddresses::is_empty")]
    pub(super) ops_addresses: MonitoringAddresses,
}

/// Persistent data of one node. Records of removed nodes are kept, so that ids are never reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// True if the cluster was created with this node, false if it was added later.
    #[serde(default = "yes")]
    pub founder: bool,
    /// Set if the node was removed.
    #[serde(default)]
    pub retired: Option<Retirement>,
    pub peer: Address,
    pub client: Address,
    pub http: SocketAddr,
    /// Address of the etcd API. A cluster from a version without this API gets one at its next
    /// start.
    #[serde(default)]
    pub grpc: Option<SocketAddr>,
    /// True once the node's log was created. It is never created again.
    pub initialised: bool,
    /// True if an operator stopped the node. It stays down until an operator starts it.
    pub stay_down: bool,
    /// Reason why the supervisor gave up restarting the node, if it did.
    pub given_up: Option<String>,
    pub process: Option<Identity>,
    pub restarts: u32,
    pub last_exit: Option<String>,
}

fn yes() -> bool {
    true
}

/// Removal of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retirement {
    /// Unix time of the removal.
    pub since_millis: u64,
    /// True if the node's data was deleted too.
    pub purged: bool,
}

impl NodeRecord {
    /// Creates the record of a new node and assigns its ports.
    fn new(
        transport: Transport,
        node_directory: &NodeDirectory,
        founder: bool,
        ports: &mut PortAllocator,
    ) -> Result<NodeRecord, StateError> {
        let [peer, client] = match transport {
            Transport::Unix => {
                ["peer", "client"].map(|it| Address::Unix(node_directory.socket(it)))
            }
            Transport::Tcp => [ports.next_for_peers()?, ports.next()?].map(Address::Tcp),
        };
        Ok(NodeRecord {
            founder,
            retired: None,
            peer,
            client,
            http: ports.next()?,
            grpc: Some(ports.next()?),
            initialised: false,
            stay_down: false,
            given_up: None,
            process: None,
            restarts: 0,
            last_exit: None,
        })
    }
}

/// Error for a `supervisor.json` that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error("cannot {what} {}: {source}", path.display())]
    Io { what: &'static str, path: PathBuf, source: io::Error },
    #[error(
        "{} is damaged ({why}): restore it, or move the cluster's directory away",
        path.display()
    )]
    Damaged { path: PathBuf, why: String },
    #[error(
        "{} is missing although {} exists: it is the only record of which nodes were initialised; \
         restore it, or move the cluster's directory away",
        missing.display(), there.display()
    )]
    Missing { missing: PathBuf, there: PathBuf },
    #[error("{}: {why}", path.display())]
    Contradiction { path: PathBuf, why: String },
    #[error("cannot get a free port on 127.0.0.1: {0}")]
    NoPort(io::Error),
}

/// Returns a free port.
pub(super) fn free_port() -> Result<SocketAddr, StateError> {
    PortAllocator::default().next()
}

impl StateFile {
    /// Creates the state of a new cluster and assigns its ports.
    pub fn new(
        config: &ClusterConfig,
        directory: &ClusterDirectory,
    ) -> Result<StateFile, StateError> {
        let mut ports = PortAllocator::default();
        let mut nodes = BTreeMap::new();
        for id in config.node_ids() {
            let node_directory = directory.node(id);
            nodes.insert(id, NodeRecord::new(config.transport, &node_directory, true, &mut ports)?);
        }
        Ok(StateFile {
            version: VERSION,
            build: kvraft_host::observe::VERSION.to_owned(),
            cluster: config.id,
            transport: config.transport,
            mode: Mode::Up,
            supervisor: None,
            http: ports.next()?,
            nodes,
            reached: BTreeMap::new(),
            chaos: ChaosState::default(),
            clients: ClientState::default(),
            ops: None,
            ops_addresses: MonitoringAddresses::default(),
        })
    }

    /// Reads the file. Returns `None` if it does not exist.
    pub fn read(directory: &ClusterDirectory) -> Result<Option<StateFile>, StateError> {
        let path = directory.supervisor_json();
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(StateError::Io { what: "read", path, source }),
        };
        let damaged = |why: String| StateError::Damaged { path: path.clone(), why };
        let mut state: StateFile =
            serde_json::from_slice(&bytes).map_err(|error| damaged(error.to_string()))?;
        // The next write comes from this version.
        state.build = kvraft_host::observe::VERSION.to_owned();
        match state.version {
            VERSION => Ok(Some(state)),
            other => {
                Err(damaged(format!("it has version {other}, but this program reads {VERSION}")))
            }
        }
    }

    /// Reads the file, or creates the state of a new cluster. Fails if the file contradicts the
    /// cluster's configuration.
    pub fn read_or_new(
        config: &ClusterConfig,
        directory: &ClusterDirectory,
    ) -> Result<StateFile, StateError> {
        match StateFile::read(directory)? {
            Some(state) => {
                state.check(config, directory).map_err(|why| StateError::Contradiction {
                    path: directory.cluster_toml(),
                    why,
                })?;
                Ok(state)
            }
            None if directory.nodes().exists() => Err(StateError::Missing {
                missing: directory.supervisor_json(),
                there: directory.nodes(),
            }),
            None => StateFile::new(config, directory),
        }
    }

    /// Checks that the state belongs to the cluster that `config` describes. Otherwise returns the
    /// reason.
    fn check(&self, config: &ClusterConfig, directory: &ClusterDirectory) -> Result<(), String> {
        if self.cluster != config.id {
            return Err(format!(
                "`id` is {}, but this directory holds the data of cluster {}",
                config.id, self.cluster
            ));
        }
        let founders = self.nodes.values().filter(|node| node.founder).count();
        if founders != config.nodes as usize {
            let remedy = match config.consensus.capabilities().membership_changes {
                true => "`kvctl member add` and `kvctl member remove` do",
                false => "this kind of cluster keeps its members",
            };
            return Err(format!(
                "`nodes` is {}, but the cluster was created with {founders}: its size is in its \
                 log, and editing this file does not change it ({remedy})",
                config.nodes,
            ));
        }
        if self.transport != config.transport {
            return Err(format!(
                "`transport` is {}, but the cluster was created with {}: the addresses of its \
                 members are in its log",
                config.transport, self.transport
            ));
        }
        for (id, node) in self.live() {
            if let Address::Unix(path) = &node.peer
                && *path != directory.node(id).socket("peer")
            {
                return Err(format!(
                    "the cluster was created elsewhere: its log says that node {id} is reached at \
                     {}; move the directory back",
                    path.display()
                ));
            }
        }
        Ok(())
    }

    /// Replaces the file.
    pub fn write(&self, path: &Path) -> Result<(), StateError> {
        let failed = |source| StateError::Io { what: "write", path: path.to_owned(), source };
        let mut bytes =
            serde_json::to_vec_pretty(self).map_err(|error| failed(io::Error::other(error)))?;
        bytes.push(b'\n');
        replace_file(path, &bytes).map_err(failed)
    }

    /// Replaces the ports of metrics, the etcd API and clients that another process took while the
    /// nodes were down. Peer addresses are in the log and never change. Describes each change.
    pub(crate) fn replace_ports(
        &mut self,
        is_down: impl Fn(NodeId) -> bool,
        mut is_taken: impl FnMut(SocketAddr) -> bool,
    ) -> Result<Vec<String>, StateError> {
        let mut ports = PortAllocator::beside(self);
        let mut changes = Vec::new();
        let mut replace = |address: &mut SocketAddr, purpose: String| -> Result<(), StateError> {
            if is_taken(*address) {
                let new = ports.next()?;
                let loss = format!("{purpose}: {address} is taken by another process");
                changes.push(format!("{loss}, now using {new}"));
                *address = new;
            }
            Ok(())
        };
        let mut new = Vec::new();
        replace(&mut self.http, "metrics of the supervisor".to_owned())?;
        for (id, node) in &mut self.nodes {
            if node.retired.is_none() && is_down(*id) {
                replace(&mut node.http, format!("metrics of node {id}"))?;
                match &mut node.grpc {
                    Some(grpc) => replace(grpc, format!("etcd's API of node {id}"))?,
                    none => new.push(none),
                }
                if let Address::Tcp(client) = &mut node.client {
                    replace(client, format!("clients of node {id}"))?;
                }
            }
        }
        for none in new {
            *none = Some(ports.next()?);
        }
        Ok(changes)
    }

    /// Returns the nodes that were not removed.
    pub fn live(&self) -> impl Iterator<Item = (NodeId, &NodeRecord)> {
        let live = |(id, node): (&NodeId, _)| (*id, node);
        self.nodes.iter().filter(|(_, node)| node.retired.is_none()).map(live)
    }

    /// Reserves the next unused id and ports for a node that joins.
    pub fn reserve(
        &mut self,
        directory: &ClusterDirectory,
        above: NodeId,
    ) -> Result<NodeId, StateError> {
        let last = self.nodes.keys().next_back().map_or(0, |id| id.0).max(above.0);
        let id = NodeId(last.saturating_add(1));
        let node_directory = directory.node(id);
        let record = NodeRecord::new(
            self.transport,
            &node_directory,
            false,
            &mut PortAllocator::beside(self),
        )?;
        self.nodes.insert(id, record);
        // The id of a node that the cluster has refused is used again, with a new log.
        self.reached.remove(&id);
        Ok(id)
    }

    /// Describes the nodes for changes: `the nodes are 1 to 5`.
    pub fn describe_nodes(&self) -> String {
        let ids: Vec<u64> = self.live().map(|(id, _)| id.0).collect();
        match (ids.first(), ids.last()) {
            (Some(first), Some(last)) if last - first + 1 == ids.len() as u64 => {
                format!("the nodes are {first} to {last}")
            }
            _ => {
                let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
                format!("the nodes are {}", ids.join(", "))
            }
        }
    }

    /// Returns the initial members of the cluster.
    pub fn members(&self) -> Members {
        let founders = self.nodes.iter().filter(|(_, node)| node.founder);
        let member =
            |(id, node): (&NodeId, &NodeRecord)| Member { id: *id, address: node.peer.clone() };
        Members { member: founders.map(member).collect() }
    }

    /// Returns the addresses of the other nodes, for a node whose log may not contain them. Empty
    /// as long as the members are the initial ones.
    fn join_addresses_for(&self, node: NodeId) -> BTreeMap<String, Address> {
        if self.nodes.values().all(|record| record.founder && record.retired.is_none()) {
            return BTreeMap::new();
        }
        let others = self.live().filter(|(id, _)| *id != node);
        others.map(|(id, record)| (id.to_string(), record.peer.clone())).collect()
    }

    /// Writes the `node.toml` of `node` if its contents changed.
    pub fn write_node_config(
        &self,
        config: &ClusterConfig,
        directory: &ClusterDirectory,
        node: NodeId,
    ) -> Result<(), StateError> {
        let Some(node_config) = self.node_config(config, directory, node) else { return Ok(()) };
        let path = directory.node(node).node_toml();
        let failed = |source| StateError::Io { what: "write", path: path.clone(), source };
        // A node that has lost its directory moves its saved files back at its next start.
        if rescue_directory(&node_config.directory).is_some_and(|it| rescued_files(&it).exists()) {
            directory.node(node).create().map_err(|error| failed(io::Error::other(error)))?;
        }
        let text = node_config
            .to_commented_toml()
            .map_err(|error| failed(io::Error::other(error.to_string())))?;
        match fs::read(&path) {
            Ok(bytes) if bytes == text.as_bytes() => Ok(()),
            _ => replace_file(&path, text.as_bytes()).map_err(failed),
        }
    }

    /// Returns the contents of the `node.toml` of `node`.
    pub fn node_config(
        &self,
        config: &ClusterConfig,
        directory: &ClusterDirectory,
        node: NodeId,
    ) -> Option<NodeConfig> {
        let record = self.nodes.get(&node)?;
        let node_directory = directory.node(node);
        let settings = config.node_settings(node);
        Some(NodeConfig {
            cluster_name: config.name.to_string(),
            cluster: config.id,
            node,
            consensus: config.consensus,
            directory: node_directory.path().to_owned(),
            peer: record.peer.clone(),
            client: record.client.clone(),
            control: Address::Unix(node_directory.socket("control")),
            http: record.http,
            grpc: record.grpc,
            durability: settings.durability,
            election_timeout_min_millis: settings.election_timeout_min_millis,
            election_timeout_max_millis: settings.election_timeout_max_millis,
            heartbeat_millis: settings.heartbeat_millis,
            link_delay_millis: settings.link_delay_millis,
            lease_clock_error_millis: settings.lease_clock_error_millis,
            segment_bytes: settings.segment_bytes,
            snapshot_log_bytes: settings.snapshot_log_bytes,
            keep_entries: settings.keep_entries,
            keep_bytes: settings.keep_bytes,
            history: settings.history,
            quota: settings.quota,
            record: config.record,
            log_format: config.log_format,
            timeouts: config.timeouts,
            lowered_limits: config.lowered_limits,
            clients: config.clients.clone(),
            requests: config.requests,
            tls: (config.tls.mode != TlsMode::Off).then(|| NodeTls {
                mode: config.tls.mode,
                client_certificates: config.tls.client_certificates,
                directory: directory.tls().join(certificates::node_name(node)),
            }),
            join: self.join_addresses_for(node),
        })
    }
}

#[cfg(test)]
mod tests;
