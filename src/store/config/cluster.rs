//! `cluster.toml`: the settings of a cluster.
//!
//! The file is written once, when the cluster is created. After that it belongs to the user, who
//! may edit timings, durability and the supervisor's settings, for all nodes or for a single one
//! (`[node.3]`). The cluster's identity and its initial number of members must not change, because
//! the log contains them too. The supervisor compares them and refuses to start if they differ.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::file::{ConfigError, parse_document, parse_toml, read_text};
use super::side_files::SideFiles;
use super::{
    ClusterName, Durability, LogFormat, LoweredLimits, NodeSettings, RequestSettings, SlowMotion,
    Storage, TimeoutMode, TlsSettings, Transport,
};
use crate::{MAX_NODES, Regions, RoundTrips};
use kvraft_core_api::{Algorithm, FaultModel};
use kvraft_types::{ClusterId, NodeId};

mod byzantine;
pub(super) mod version;

/// The contents of `cluster.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterConfig {
    pub name: ClusterName,
    /// Random number, drawn when the cluster is created.
    pub id: ClusterId,
    /// Initial number of nodes. They are numbered from 1.
    pub nodes: u32,
    /// Consensus algorithm. It never changes.
    #[serde(default)]
    pub consensus: Algorithm,
    #[serde(default)]
    pub transport: Transport,
    #[serde(default)]
    pub durability: Durability,
    /// If true, a fault that would cost the cluster its quorum must be confirmed.
    #[serde(default)]
    pub protected: bool,
    /// If true, each node records the inputs of its core, for `kvctl replay`.
    #[serde(default)]
    pub record: bool,
    /// Log format of the nodes and the supervisor.
    #[serde(default)]
    pub log_format: LogFormat,
    #[serde(default)]
    pub timeouts: TimeoutMode,
    pub lowered_limits: Option<LoweredLimits>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub regions: Option<Regions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trips: Option<RoundTrips>,
    #[serde(default)]
    pub timings: Timings,
    #[serde(default)]
    pub storage: Storage,
    #[serde(default)]
    pub clients: super::clients::Clients,
    #[serde(default)]
    pub requests: RequestSettings,
    #[serde(default)]
    pub tls: TlsSettings,
    #[serde(default)]
    pub supervisor: Supervision,
    /// Settings of single nodes that differ from the cluster's, by node number.
    #[serde(default)]
    pub node: BTreeMap<String, Override>,
}

/// Raft timings of all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Timings {
    /// Factor by which all other timings are stretched.
    pub slow: SlowMotion,
    pub election_timeout_min_millis: u64,
    pub election_timeout_max_millis: u64,
    pub heartbeat_millis: u64,
    /// Enables lease reads: a leader that a majority has answered serves reads without another
    /// round of messages. The lease lasts for the minimum election timeout minus this value, which
    /// must be at least the difference between two nodes' clocks over that time. If the clocks
    /// differ by more, reads may be stale.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_clock_error_millis: Option<u64>,
}

impl Default for Timings {
    fn default() -> Timings {
        Timings {
            slow: SlowMotion::default(),
            election_timeout_min_millis: 150,
            election_timeout_max_millis: 300,
            heartbeat_millis: 50,
            lease_clock_error_millis: None,
        }
    }
}

impl Timings {
    /// Lengthens the election timeouts, so that they need not grow for these regions.
    pub fn fit(&mut self, regions: &Regions, round_trips: &RoundTrips) {
        let least = 3 * round_trips.longest(regions).as_millis() as u64;
        self.election_timeout_min_millis = self.election_timeout_min_millis.max(least);
        self.election_timeout_max_millis = self.election_timeout_max_millis.max(2 * least);
    }
}

/// Settings of the supervisor: restarts, crash loops and timeouts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Supervision {
    /// Delay before the second restart after a crash. The first restart is immediate, and each
    /// further delay is twice as long…
    pub backoff_min_millis: u64,
    /// …up to this maximum.
    pub backoff_max_millis: u64,
    /// A node that crashes this many times…
    pub crash_loop_deaths: u32,
    /// …within this time is not restarted until an operator starts it.
    pub crash_loop_within_millis: u64,
    /// Time without a response after which a node is reported as unresponsive.
    pub unresponsive_after_millis: u64,
    /// Time between SIGTERM and SIGKILL when a node is stopped.
    pub stop_grace_millis: u64,
}

impl Default for Supervision {
    fn default() -> Supervision {
        Supervision {
            backoff_min_millis: 100,
            backoff_max_millis: 5_000,
            crash_loop_deaths: 5,
            crash_loop_within_millis: 30_000,
            unresponsive_after_millis: 2_000,
            stop_grace_millis: 5_000,
        }
    }
}

impl Supervision {
    /// Time between SIGTERM and SIGKILL when a node is stopped.
    pub fn stop_grace(&self) -> Duration {
        Duration::from_millis(self.stop_grace_millis)
    }
}

/// Settings of one node that differ from the cluster's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Override {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub election_timeout_min_millis: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub election_timeout_max_millis: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat_millis: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub segment_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_log_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_entries: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_bytes: Option<u64>,
}

/// Returns a random id. It has 53 bits, because some JSON parsers preserve no more.
pub fn new_cluster_id() -> ClusterId {
    ClusterId((rand::random::<u64>() >> 11).max(1))
}

impl ClusterConfig {
    /// Returns the configuration of a new cluster, with defaults and a random identity.
    pub fn new(name: ClusterName, nodes: u32) -> ClusterConfig {
        ClusterConfig {
            name,
            id: new_cluster_id(),
            nodes,
            consensus: Algorithm::default(),
            transport: Transport::default(),
            durability: Durability::default(),
            protected: false,
            record: false,
            log_format: LogFormat::default(),
            timeouts: TimeoutMode::default(),
            lowered_limits: None,
            regions: None,
            round_trips: None,
            timings: Timings::default(),
            storage: Storage::default(),
            clients: super::clients::Clients::default(),
            requests: RequestSettings::default(),
            tls: TlsSettings::default(),
            supervisor: Supervision::default(),
            node: BTreeMap::new(),
        }
    }

    /// Returns the faults that the cluster's core tolerates. The supervisor, and the commands that
    /// need no running cluster, take every quorum size from here.
    pub fn fault_model(&self) -> FaultModel {
        self.consensus.fault_model()
    }

    /// Reads and checks the file at `path`.
    pub fn read(path: &Path) -> Result<ClusterConfig, ConfigError> {
        let side_files = SideFiles::beside(path)?;
        let text = read_text(path)?;
        // An error must name its line in the file as it is.
        let mut config: ClusterConfig =
            parse_toml(path, &text).map_err(|error| version::with_version_hint(path, error))?;
        if !side_files.is_empty() {
            let mut document = parse_document(path, &text)?;
            side_files.add_to(&mut document);
            config = parse_toml(path, &document.to_string())?;
        }
        config.validate().map_err(|message| ConfigError::wrong(path, message))?;
        Ok(config)
    }

    /// Returns the numbers of the initial nodes.
    pub fn node_ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=u64::from(self.nodes)).map(NodeId)
    }

    /// Returns an error that describes the first invalid setting, if there is one.
    pub fn validate(&self) -> Result<(), String> {
        if self.nodes == 0 || self.nodes > MAX_NODES {
            return Err(format!("`nodes` is {}: it must be from 1 to {MAX_NODES}", self.nodes));
        }
        if self.id.0 == 0 {
            return Err(
                "`id` is 0: it must be the random ID that the cluster was created with".into()
            );
        }
        for key in self.node.keys() {
            let known = key.parse().is_ok_and(|id: u64| (1..=u64::from(self.nodes)).contains(&id));
            if !known {
                return Err(format!(
                    "[node.{key}]: only the initial members, numbered 1 to {}, can have overrides",
                    self.nodes
                ));
            }
        }
        self.validate_byzantine()?;
        self.round_trips.iter().try_for_each(|times| times.check(self.regions.as_ref()))?;
        self.timings.slow.validate()?;
        self.clients.validate()?;
        self.requests.validate(self.consensus)?;
        let supervisor = &self.supervisor;
        if supervisor.crash_loop_deaths == 0 {
            return Err("`crash_loop_deaths` is 0: no node could ever be restarted".into());
        }
        if supervisor.backoff_min_millis > supervisor.backoff_max_millis {
            return Err("`backoff_min_millis` is above `backoff_max_millis`".into());
        }
        // Check the common settings first, so that an error in them does not name a single node.
        self.node_settings(NodeId(0)).validate()?;
        for node in self.node_ids() {
            let settings = self.node_settings(node);
            settings.validate().map_err(|why| format!("node {node}: {why}"))?;
            let (own, all) = (self.node.get(&node.to_string()), &self.timings);
            let other = own.and_then(|own| own.election_timeout_min_millis);
            let other = other.filter(|own| *own != all.election_timeout_min_millis);
            if let (Some(own), Some(_)) = (other, all.lease_clock_error_millis) {
                return Err(format!(
                    "node {node}: its `election_timeout_min_millis` is {own}; with \
                     `lease_clock_error_millis` all nodes must use the same value, because a lease \
                     is valid only until another node can start an election"
                ));
            }
        }
        Ok(())
    }

    /// Returns the settings of `node`: the cluster's, with the node's own overrides applied.
    pub fn node_settings(&self, node: NodeId) -> NodeSettings {
        let own = self.node.get(&node.to_string()).cloned().unwrap_or_default();
        let all = &self.timings;
        let stretched = |own: Option<u64>, all| self.timings.slow.stretch(own.unwrap_or(all));
        let heartbeat_millis = stretched(own.heartbeat_millis, all.heartbeat_millis);
        NodeSettings {
            durability: own.durability.unwrap_or(self.durability),
            election_timeout_min_millis: stretched(
                own.election_timeout_min_millis,
                all.election_timeout_min_millis,
            ),
            election_timeout_max_millis: stretched(
                own.election_timeout_max_millis,
                all.election_timeout_max_millis,
            ),
            heartbeat_millis,
            link_delay_millis: all.slow.link_delay_millis(heartbeat_millis),
            lease_clock_error_millis: all.lease_clock_error_millis,
            segment_bytes: own.segment_bytes.unwrap_or(self.storage.segment_bytes),
            snapshot_log_bytes: own.snapshot_log_bytes.unwrap_or(self.storage.snapshot_log_bytes),
            keep_entries: own.keep_entries.unwrap_or(self.storage.keep_entries),
            keep_bytes: own.keep_bytes.unwrap_or(self.storage.keep_bytes),
            history: self.storage.history,
            quota: self.storage.quota,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TlsMode;
    use crate::quota::Quota;

    fn config() -> ClusterConfig {
        ClusterConfig::new("default".parse().unwrap(), 5)
    }

    #[test]
    fn the_file_round_trips() {
        let mut config = config();
        config.transport = Transport::Tcp;
        config.durability = Durability::FsyncDropUnsynced;
        config.timings.lease_clock_error_millis = Some(7);
        config.log_format = LogFormat::Json;
        config.timeouts = TimeoutMode::Fixed;
        config.lowered_limits = Some(LoweredLimits("calls=256".parse().unwrap()));
        config.requests.max_txn_ops = 1000;
        config.storage.quota = Quota::Off;
        config.tls = TlsSettings { mode: TlsMode::Prefer, client_certificates: false };
        let own = Override { heartbeat_millis: Some(20), ..Override::default() };
        config.node.insert("3".into(), own);
        let text = config.to_commented_toml();
        let read: ClusterConfig = parse_toml(Path::new("cluster.toml"), &text).unwrap();
        assert_eq!(read, config);
        assert_eq!(read.validate(), Ok(()));
        assert_eq!(read.node_settings(NodeId(3)).heartbeat_millis, 20);
        assert_eq!(read.node_settings(NodeId(2)).heartbeat_millis, 50);
    }

    #[test]
    fn a_short_file_gets_the_defaults() {
        let read: ClusterConfig =
            parse_toml(Path::new("c"), "name = \"x\"\nid = 9\nnodes = 1\n").unwrap();
        assert_eq!(read.timings, Timings::default());
        assert_eq!(read.validate(), Ok(()));
    }

    #[test]
    fn slow_motion_stretches_timeouts_and_delays_messages() {
        let mut config = config();
        config.timings.slow = SlowMotion(20);
        let own = Override { election_timeout_max_millis: Some(400), ..Override::default() };
        config.node.insert("3".into(), own);
        assert_eq!(config.validate(), Ok(()));
        let settings = config.node_settings(NodeId(3));
        assert_eq!(settings.election_timeout_min_millis, 3_000);
        assert_eq!(settings.election_timeout_max_millis, 8_000);
        assert_eq!((settings.heartbeat_millis, settings.link_delay_millis), (1_000, 200));
        config.timings.slow = SlowMotion(1);
        assert_eq!(config.node_settings(NodeId(1)).link_delay_millis, 0);
    }

    #[test]
    fn invalid_settings_are_refused_with_the_reason() {
        type Change = fn(&mut ClusterConfig);
        let cases: [(Change, &str); 10] = [
            (|it| it.nodes = 0, "from 1 to 31"),
            (|it| it.timings.slow = SlowMotion(0), "from 1 to 50"),
            (|it| it.timings.heartbeat_millis = 150, "heartbeat_millis"),
            (|it| it.timings.election_timeout_max_millis = 150, "tie"),
            (|it| it.timings.lease_clock_error_millis = Some(150), "leases expire at once"),
            (
                |it| {
                    it.timings.lease_clock_error_millis = Some(10);
                    let own =
                        Override { election_timeout_min_millis: Some(200), ..Override::default() };
                    it.node.insert("2".into(), own);
                },
                "node 2: its `election_timeout_min_millis` is 200",
            ),
            (|it| it.supervisor.crash_loop_deaths = 0, "crash_loop_deaths"),
            (|it| it.storage.segment_bytes = 5, "4194304"),
            (|it| it.storage.snapshot_log_bytes = 5, "65536"),
            (|it| _ = it.node.insert("6".into(), Override::default()), "numbered 1 to 5"),
        ];
        for (change, expected) in cases {
            let mut config = config();
            change(&mut config);
            let why = config.validate().unwrap_err();
            assert!(why.contains(expected), "{why}");
        }
    }
}
