//! Settings that kvraft 0.1 kept in side files, beside `cluster.toml`.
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

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use toml_edit::{DocumentMut, Item, Table};

use super::{Edit, EditError, EditedFile, SETTINGS, Setting, as_toml};
use crate::file::read_text;
use crate::{ClusterConfig, ConfigError, RequestSettings, ignore_not_found, parse_toml};

const NEW_KEYS: [&str; 7] = [
    "timeouts",
    "lowered_limits",
    "clients.threads",
    "clients.gateway_errors",
    "clients.allowed_local_users",
    "requests.max_txn_ops",
    "requests.max_request_bytes",
];

const SIDE_FILES: [&str; 5] =
    ["fixed-timeouts", "gateway-errors-3.6", "limits", "client-threads", "requests.toml"];

impl Setting {
    /// True if the programs of 0.1 refuse a file with this key.
    pub fn is_new(&self) -> bool {
        NEW_KEYS.contains(&self.key)
    }
}

/// The side files of one cluster.
pub(crate) struct SideFiles {
    cluster_toml: PathBuf,
    values: Vec<Edit>,
}

impl SideFiles {
    /// Must be called before `cluster_toml` is read. Otherwise a migration in between would hide
    /// the values.
    pub fn beside(cluster_toml: &Path) -> Result<SideFiles, ConfigError> {
        let mut values = Vec::new();
        for name in SIDE_FILES {
            let path = cluster_toml.with_file_name(name);
            let text = match read_text(&path) {
                Err(ConfigError::Unreadable { source, .. })
                    if source.kind() == ErrorKind::NotFound =>
                {
                    continue;
                }
                text => text?,
            };
            let settings = match name {
                "fixed-timeouts" => vec!["timeouts=fixed".to_owned()],
                "gateway-errors-3.6" => vec!["gateway_errors=3.6".to_owned()],
                "limits" => vec![format!("lowered_limits={text}")],
                "client-threads" => vec![format!("threads={text}")],
                _ => {
                    let requests: RequestSettings = parse_toml(&path, &text)?;
                    vec![
                        format!("max_txn_ops={}", requests.max_txn_ops),
                        format!("max_request_bytes={}", requests.max_request_bytes),
                    ]
                }
            };
            for setting in settings {
                values.push(setting.parse().map_err(|error| wrong(&path, error))?);
            }
        }
        Ok(SideFiles { cluster_toml: cluster_toml.to_owned(), values })
    }

    /// Adds the values whose keys `document` lacks.
    pub fn add_to(&self, document: &mut DocumentMut) -> Result<(), EditError> {
        for value in &self.values {
            if find(document, value.setting).is_none() {
                value.write(document)?;
            }
        }
        Ok(())
    }

    /// Returns `config`, which was parsed from `text`, with the values whose keys `text` lacks.
    pub fn complete(
        &self,
        config: ClusterConfig,
        text: &str,
    ) -> Result<ClusterConfig, ConfigError> {
        if self.values.is_empty() {
            return Ok(config);
        }
        let path = &self.cluster_toml;
        let mut document = text.parse().map_err(|error| wrong(path, error))?;
        self.add_to(&mut document).map_err(|error| wrong(path, error))?;
        parse_toml(path, &document.to_string())
    }

    pub fn remove(&self) -> Result<(), ConfigError> {
        for path in SIDE_FILES.map(|name| self.cluster_toml.with_file_name(name)) {
            let removed = ignore_not_found(fs::remove_file(&path));
            removed.map_err(|source| ConfigError::Unwritable { path, source })?;
        }
        Ok(())
    }
}

/// Moves the values of the side files into `cluster_toml`. No program of 0.1 may run its cluster.
pub fn migrate(cluster_toml: &Path) -> Result<(), ConfigError> {
    if SideFiles::beside(cluster_toml)?.values.is_empty() {
        return Ok(());
    }
    let mut file = EditedFile::open(cluster_toml)?;
    file.absorb_side_files().map_err(|error| wrong(cluster_toml, error))?;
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

fn wrong(path: &Path, why: impl ToString) -> ConfigError {
    ConfigError::wrong(path, why.to_string())
}

#[cfg(test)]
mod tests;
