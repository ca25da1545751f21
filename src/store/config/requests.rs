//! `[requests]`: etcd's two limits on one request, as settings of a local cluster.
//!
//! They have a file of their own, because released programs refuse a key in `cluster.toml` that
//! they do not know. A node takes them from its environment.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::{ConfigError, ignore_not_found, read_toml, replace_file};
use kvraft_consensus::Algorithm;
use kvraft_limits::{LARGEST_REQUEST_BYTES, Limits};

/// Environment variables from which `kvnode` takes the settings.
pub const OPERATIONS_VARIABLE: &str = "KVRAFT_MAX_TXN_OPS";
pub const BYTES_VARIABLE: &str = "KVRAFT_MAX_REQUEST_BYTES";

/// Lowest values. Below them, a node would refuse the transaction with which it takes a lock.
const MIN_OPERATIONS: usize = 3;
const MIN_BYTES: usize = 1 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RequestSettings {
    pub max_txn_ops: usize,
    pub max_request_bytes: usize,
}

impl Default for RequestSettings {
    fn default() -> RequestSettings {
        let Limits { max_txn_ops, max_request_bytes, .. } = Limits::DEFAULT;
        RequestSettings { max_txn_ops, max_request_bytes }
    }
}

fn file(cluster_directory: &Path) -> PathBuf {
    cluster_directory.join("requests.toml")
}

impl RequestSettings {
    pub fn of_cluster(cluster_directory: &Path) -> Result<RequestSettings, ConfigError> {
        let path = file(cluster_directory);
        if path.exists() { read_toml(&path) } else { Ok(RequestSettings::default()) }
    }

    /// Sets the values with which the nodes of a local cluster start from now on.
    pub fn save(self, cluster_directory: &Path) -> std::io::Result<()> {
        let path = file(cluster_directory);
        if self == RequestSettings::default() {
            return ignore_not_found(std::fs::remove_file(path));
        }
        replace_file(&path, toml::to_string(&self).map_err(std::io::Error::other)?.as_bytes())
    }

    /// Returns the variables for a node. A default leaves those of the node's caller in effect.
    pub fn variables(self) -> impl Iterator<Item = (&'static str, String)> {
        let default = RequestSettings::default();
        let all = [
            (OPERATIONS_VARIABLE, self.max_txn_ops, default.max_txn_ops),
            (BYTES_VARIABLE, self.max_request_bytes, default.max_request_bytes),
        ];
        let changed = all.into_iter().filter(|(_, value, default)| value != default);
        changed.map(|(name, value, _)| (name, value.to_string()))
    }

    pub fn validate(self, consensus: Algorithm) -> Result<(), String> {
        let RequestSettings { max_txn_ops, max_request_bytes } = self;
        let default = RequestSettings::default();
        let is_raised =
            max_txn_ops > default.max_txn_ops || max_request_bytes > default.max_request_bytes;
        if max_txn_ops < MIN_OPERATIONS {
            Err(format!("`max_txn_ops` is {max_txn_ops}: it must be at least {MIN_OPERATIONS}"))
        } else if !(MIN_BYTES..=LARGEST_REQUEST_BYTES).contains(&max_request_bytes) {
            Err(format!(
                "`max_request_bytes` is {max_request_bytes}: it must be from 1KiB to 10MiB"
            ))
        } else if is_raised && !consensus.capabilities().upgrades {
            Err(format!("with {consensus}, the limits on requests cannot exceed their defaults"))
        } else {
            Ok(())
        }
    }
}
