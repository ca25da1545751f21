//! The move of settings into `cluster.toml` from the side files in which kvraft 0.1 kept them.
//!
//! # The problem
//!
//! The programs of 0.1 refuse a key that they do not know, and they may still run during an
//! upgrade. Their supervisor reads `cluster.toml` and the side files at each start of a node. Their
//! `kvctl` and their sidecars of etcd read `node.toml`.
//!
//! # The rules
//!
//! - A side file counts as its keys, unless `cluster.toml` has them.
//! - The values move into `cluster.toml` when the cluster starts without a running node, or when a
//!   user edits one of the [new keys](Setting::is_new). The side files are removed only afterwards,
//!   so the first rule covers a crash in between.
//! - `node.toml` has a new key only if its value is not the default.

use std::path::Path;

use toml_edit::{DocumentMut, Item, Table};

use super::{EditedFile, SETTINGS, Setting, as_toml};
use crate::ConfigError;
use crate::side_files::SideFiles;

const NEW_KEYS: [&str; 7] = [
    "timeouts",
    "lowered_limits",
    "clients.threads",
    "clients.gateway_errors",
    "clients.allowed_local_users",
    "requests.max_txn_ops",
    "requests.max_request_bytes",
];

impl Setting {
    /// True if the programs of 0.1 refuse a file with this key.
    pub fn is_new(&self) -> bool {
        NEW_KEYS.contains(&self.key)
    }
}

/// Moves the values of the side files into `cluster_toml`. No program of 0.1 may run its cluster.
pub fn migrate(cluster_toml: &Path) -> Result<(), ConfigError> {
    if SideFiles::beside(cluster_toml)?.is_empty() {
        return Ok(());
    }
    let mut file = EditedFile::open(cluster_toml)?;
    file.absorb_side_files();
    file.save()
}

/// Returns the text of a `node.toml` without the new keys that have their defaults.
pub(crate) fn without_new_defaults(node_toml: &str) -> String {
    let mut document: DocumentMut = node_toml.parse().expect("this program wrote the text");
    for setting in SETTINGS.iter().filter(|setting| setting.is_new()) {
        let default = as_toml(&setting.default_value());
        if find(&document, setting).is_some_and(|value| value.to_string().trim() == default) {
            let section = match setting.section() {
                "" => document.as_item_mut(),
                name => &mut document[name],
            };
            section[setting.name()] = Item::None;
        }
    }
    if document["requests"].as_table().is_some_and(Table::is_empty) {
        document.remove("requests");
    }
    document.to_string()
}

fn find<'a>(document: &'a DocumentMut, setting: &Setting) -> Option<&'a Item> {
    setting.key.split('.').try_fold(document.as_item(), |table, part| table.get(part))
}

#[cfg(test)]
mod tests;
