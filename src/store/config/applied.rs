//! Record of the settings that a supervisor has read at its start.
//!
//! It starts every node with those, so a restart of a node does not apply an edit of
//! `cluster.toml`. Commands compare the file with this record, and name such edits.

use std::collections::BTreeSet;
use std::io;

use serde_json::Value;

use crate::{ClusterConfig, ClusterDirectory, json_file};

const FILE: &str = "applied.json";

pub fn record(directory: &ClusterDirectory, config: &ClusterConfig) -> io::Result<()> {
    let path = directory.path().join(FILE);
    // The record of an earlier run would be wrong.
    json_file::write(&path, config).inspect_err(|_| drop(std::fs::remove_file(&path)))
}

/// Returns the names of the settings in which `edited` differs from the record, if there is one.
pub fn edits(directory: &ClusterDirectory, edited: &ClusterConfig) -> Vec<String> {
    let applied = json_file::read::<Option<ClusterConfig>>(&directory.path().join(FILE));
    let Ok(Some(applied)) = applied else { return Vec::new() };
    // The supervisor reads `[tls]` again whenever it starts a node.
    let applied = ClusterConfig { tls: edited.tls, ..applied };
    let value = |config| serde_json::to_value(config).unwrap_or_default();
    differences(&[], &value(&applied), &value(edited))
}

fn differences(path: &[&str], old: &Value, new: &Value) -> Vec<String> {
    let tables = [old, new].into_iter().filter_map(Value::as_object);
    let keys: BTreeSet<&str> = tables.flat_map(|table| table.keys().map(String::as_str)).collect();
    if keys.is_empty() && old != new {
        return vec![path.join(".")];
    }
    let below = |key| differences(&[path, &[key]].concat(), &old[key], &new[key]);
    keys.into_iter().flat_map(below).collect()
}
