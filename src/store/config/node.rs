//! `node.toml`: the settings of one node.
//!
//! The file contains what is specific to this machine: directories, addresses and tuning. It does
//! *not* contain the members: they are in the log, from its first entry on.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::cluster::version;
use super::file::{ConfigError, read_toml};
use super::quota::Quota;
use super::retention::Retention;
use super::settings::migration;
use super::storage::{Durability, KEEP_BYTES, Storage};
use super::{
    Address, LogFormat, LoweredLimits, NodeSettings, NodeTls, RequestSettings, TimeoutMode,
};
use kvraft_core_api::Algorithm;
use kvraft_types::limits::Limits;
use kvraft_types::{ClusterId, NodeId};

/// The contents of `node.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// Name of the cluster, for logs and messages.
    pub cluster_name: String,
    pub cluster: ClusterId,
    pub node: NodeId,
    /// Consensus algorithm. With `bft`, the node's directory must contain its keys.
    #[serde(default)]
    pub consensus: Algorithm,
    /// The node's own directory, which contains `log/`, `record/` and `node.log`.
    pub directory: PathBuf,
    /// Address for other nodes.
    pub peer: Address,
    /// Address for clients.
    pub client: Address,
    /// Address for operators. It must be a Unix socket.
    pub control: Address,
    /// Address of `/metrics`, `/health` and `/ready`. Loopback only.
    pub http: SocketAddr,
    /// Address of the etcd API (gRPC). Loopback only. `None` disables the API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grpc: Option<SocketAddr>,
    #[serde(default)]
    pub durability: Durability,
    /// Minimum of the random time without a leader after which an election starts…
    #[serde(default = "default_election_min")]
    pub election_timeout_min_millis: u64,
    /// …and its maximum (paper §5.2).
    #[serde(default = "default_election_max")]
    pub election_timeout_max_millis: u64,
    #[serde(default = "default_heartbeat")]
    pub heartbeat_millis: u64,
    /// Delay added to each message to another node, in slow motion.
    #[serde(default)]
    pub link_delay_millis: u64,
    /// Enables lease reads. The value is the maximum clock error between two nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_clock_error_millis: Option<u64>,
    /// Size of a log segment.
    #[serde(default = "default_segment")]
    pub segment_bytes: u64,
    /// Approximate number of log bytes between two snapshots. With Raft, a larger state raises it.
    #[serde(default = "default_snapshot")]
    pub snapshot_log_bytes: u64,
    /// Number of entries kept from before a snapshot, for followers that are only slightly behind.
    #[serde(default = "default_keep")]
    pub keep_entries: u64,
    /// Maximum size of these entries, or the size of the snapshot if that is larger.
    #[serde(default = "default_keep_bytes")]
    pub keep_bytes: u64,
    /// Amount of key history to keep: a number of revisions, a time, both, or all.
    #[serde(default)]
    pub history: Retention,
    /// Maximum amount of stored data: a size, or `off`.
    #[serde(default)]
    pub quota: Quota,
    /// If true, the node records the inputs of its core, for `kvctl replay`.
    #[serde(default)]
    pub record: bool,
    /// Format of `node.log`.
    #[serde(default)]
    pub log_format: LogFormat,
    #[serde(default)]
    pub timeouts: TimeoutMode,
    pub lowered_limits: Option<LoweredLimits>,
    /// Limits and settings for clients.
    #[serde(default)]
    pub clients: super::clients::Clients,
    #[serde(default)]
    pub requests: RequestSettings,
    /// TLS on the node's TCP sockets. `None` turns it off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<NodeTls>,
    /// Addresses of other nodes by number, for a node that joins: it must reply to a leader that
    /// its log does not contain yet. An address in the log takes precedence.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub join: BTreeMap<String, Address>,
}

impl NodeConfig {
    /// Reads and checks the file at `path`.
    pub fn read(path: &Path) -> Result<NodeConfig, ConfigError> {
        let config: NodeConfig =
            read_toml(path).map_err(|error| version::with_version_hint(path, error))?;
        config.validate().map_err(|message| ConfigError::wrong(path, message))?;
        Ok(config)
    }

    /// Checks the settings, and returns the first problem.
    pub fn validate(&self) -> Result<(), String> {
        if self.node.0 == 0 {
            return Err("`node = 0` is not valid: nodes are numbered from 1".into());
        }
        if !self.directory.is_absolute() {
            return Err("`directory` must be an absolute path".into());
        }
        if self.tls.as_ref().is_some_and(|tls| !tls.directory.is_absolute()) {
            return Err("[tls]: `directory` must be an absolute path".into());
        }
        if !matches!(self.control, Address::Unix(_)) {
            return Err("`control` must be a Unix socket: its clients have full control".into());
        }
        if !self.http.ip().is_loopback() {
            return Err("`http` must be on the loopback interface, such as 127.0.0.1".into());
        }
        if self.grpc.is_some_and(|grpc| !grpc.ip().is_loopback()) {
            return Err("`grpc` must be on the loopback interface, such as 127.0.0.1".into());
        }
        if let Some(key) = self.join.keys().find(|key| !key.parse().is_ok_and(|id: u64| id > 0)) {
            return Err(format!("[join]: `{key}` is not a node ID: nodes are numbered from 1"));
        }
        self.clients.validate()?;
        self.requests.validate(self.consensus)?;
        self.settings().validate()
    }

    pub fn limits(&self) -> Limits {
        let RequestSettings { max_txn_ops, max_request_bytes } = self.requests;
        let lowered = self.lowered_limits.map_or(Limits::DEFAULT, |lowered| lowered.0);
        Limits { max_txn_ops, max_request_bytes, ..lowered }
    }

    /// Returns the addresses of nodes that may be missing from the log.
    pub fn join_addresses(&self) -> BTreeMap<NodeId, Address> {
        let known =
            |(id, address): (&String, &Address)| Some((NodeId(id.parse().ok()?), address.clone()));
        self.join.iter().filter_map(known).collect()
    }

    fn settings(&self) -> NodeSettings {
        NodeSettings {
            durability: self.durability,
            election_timeout_min_millis: self.election_timeout_min_millis,
            election_timeout_max_millis: self.election_timeout_max_millis,
            heartbeat_millis: self.heartbeat_millis,
            link_delay_millis: self.link_delay_millis,
            lease_clock_error_millis: self.lease_clock_error_millis,
            segment_bytes: self.segment_bytes,
            snapshot_log_bytes: self.snapshot_log_bytes,
            keep_entries: self.keep_entries,
            keep_bytes: self.keep_bytes,
            history: self.history,
            quota: self.quota,
        }
    }

    /// Returns the file's text, with a comment that explains it.
    pub fn to_commented_toml(&self) -> Result<String, toml::ser::Error> {
        let rest = migration::without_new_defaults(&toml::to_string(self)?);
        Ok(format!(
            "{}# Settings of this node. The supervisor generates this file from\n\
             # cluster.toml: edit that file instead. Overrides for an initial member go under\n\
             # [node.N]; members added later use the common settings.\n\
             # Membership is in the log.\n{rest}",
            version::comment(),
        ))
    }
}

fn default_election_min() -> u64 {
    150
}

fn default_election_max() -> u64 {
    300
}

fn default_heartbeat() -> u64 {
    50
}

fn default_segment() -> u64 {
    Storage::default().segment_bytes
}

fn default_snapshot() -> u64 {
    Storage::default().snapshot_log_bytes
}

fn default_keep() -> u64 {
    10_000
}

fn default_keep_bytes() -> u64 {
    KEEP_BYTES
}
