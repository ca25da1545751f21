//! Records of the settings that are in effect, and the edits that are still pending.
//!
//! The supervisor records what it has read from `cluster.toml`, and what it has given each node at
//! its start. Commands compare the files with these records.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde_json::Value;

use crate::settings::{self, Change, Setting};
use crate::{ClusterConfig, ClusterDirectory, ConfigError, json_file};
use kvraft_types::NodeId;

const FILE: &str = "applied.json";
const NODES_FILE: &str = "applied-nodes.json";

/// Values by their keys.
type Values = BTreeMap<String, Value>;

/// Values by the numbers of their nodes.
type NodeValues = BTreeMap<u64, Values>;

/// Setting whose value in the file is not in effect everywhere.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    pub key: String,
    /// Null if the setting is not set.
    pub in_effect: Value,
    /// The step that applies it.
    pub change: Change,
}

pub fn record(directory: &ClusterDirectory, config: &ClusterConfig) -> io::Result<()> {
    let path = directory.path().join(FILE);
    // The record of an earlier run would be wrong.
    json_file::write(&path, config).inspect_err(|_| drop(std::fs::remove_file(&path)))?;
    // From now on, an edit of a new key is pending for a node that a supervisor of 0.1 started.
    let nodes = read_nodes(directory, config);
    let path = directory.path().join(NODES_FILE);
    if json_file::read(&path).is_ok_and(|recorded: NodeValues| recorded != nodes) {
        json_file::write(&path, &nodes)?;
    }
    Ok(())
}

/// True if the latest supervisor can read the [new keys](Setting::is_new).
pub fn supervisor_knows_new_keys(directory: &ClusterDirectory) -> bool {
    let record = json_file::read::<Value>(&directory.path().join(FILE));
    record.is_ok_and(|record| record.get("requests").is_some())
}

/// Records the settings with which `node` starts.
pub fn record_start(
    directory: &ClusterDirectory,
    node: NodeId,
    config: &ClusterConfig,
) -> io::Result<()> {
    let mut nodes = read_nodes(directory, config);
    let values = values_of_node(node, config);
    if nodes.insert(node.0, values.clone()) == Some(values) {
        return Ok(());
    }
    json_file::write(&directory.path().join(NODES_FILE), &nodes)
}

/// Takes the keys that a supervisor of 0.1 did not record from `config`.
fn read_nodes(directory: &ClusterDirectory, config: &ClusterConfig) -> NodeValues {
    let path = directory.path().join(NODES_FILE);
    let recorded: NodeValues = json_file::read(&path).unwrap_or_default();
    let new = values(config, |_, setting| setting.is_new());
    let complete = |started| Values::from_iter(new.clone().into_iter().chain::<Values>(started));
    recorded.into_iter().map(|(node, started)| (node, complete(started))).collect()
}

/// Returns the part of `edited` that a cluster which runs with `current` can take over.
pub fn usable_part(current: &ClusterConfig, edited: ClusterConfig) -> ClusterConfig {
    let ClusterConfig { name, id, nodes, consensus, transport, regions, .. } = current.clone();
    let mut usable = ClusterConfig { name, id, nodes, consensus, transport, regions, ..edited };
    // A leader's lease is safe only if all nodes agree on it, and on the shortest election timeout.
    let lease = |config: &ClusterConfig| {
        let shortest = config.node_settings(NodeId(0)).election_timeout_min_millis;
        config.timings.lease_clock_error_millis.map(|error| (error, shortest))
    };
    if lease(&usable) != lease(current) {
        usable.timings = current.timings.clone();
        usable.node = current.node.clone();
    }
    usable
}

/// Returns the settings that the supervisor or one of the `running` nodes does not have yet.
pub fn pending(
    directory: &ClusterDirectory,
    running: &[NodeId],
) -> Result<Vec<Pending>, ConfigError> {
    let edited = ClusterConfig::read(&directory.cluster_toml())?;
    let applied = json_file::read::<Option<ClusterConfig>>(&directory.path().join(FILE));
    let Ok(Some(applied)) = applied else { return Ok(Vec::new()) };
    // The supervisor reads `[tls]` again when it starts a node.
    let applied = ClusterConfig { tls: edited.tls, ..applied };
    let mut all = BTreeMap::new();
    let mut compare = |old: &Values, new: &Values, change| {
        for key in BTreeSet::from_iter(old.keys().chain(new.keys())) {
            if old.get(key) != new.get(key) {
                let in_effect = old.get(key).cloned().unwrap_or_default();
                all.entry(key.clone()).or_insert(Pending { key: key.clone(), in_effect, change });
            }
        }
    };
    // A supervisor of 0.1 does not record the new keys: it reads their side files at each start.
    let has_new_keys = supervisor_knows_new_keys(directory);
    let is_recorded = |_: &str, setting: &Setting| has_new_keys || !setting.is_new();
    compare(&values(&applied, is_recorded), &values(&edited, is_recorded), Change::DownAndUp);
    for (node, started) in read_nodes(directory, &edited) {
        if running.contains(&NodeId(node)) {
            compare(&started, &values_of_node(NodeId(node), &edited), Change::RestartNodes);
        }
    }
    if let Some(tls) = all.get_mut("tls.mode") {
        tls.change = Change::SwitchTls;
    }
    Ok(all.into_values().collect())
}

fn values(config: &ClusterConfig, is_wanted: impl Fn(&str, &Setting) -> bool) -> Values {
    let mut all = settings::current(config);
    all.retain(|current| is_wanted(&current.key, current.setting));
    all.into_iter().map(|current| (current.key, current.value)).collect()
}

fn values_of_node(node: NodeId, config: &ClusterConfig) -> Values {
    let own = format!("node.{node}.");
    values(config, |key, setting| {
        setting.change != Change::AtOnce && (key.starts_with(&own) || !key.starts_with("node."))
    })
}
