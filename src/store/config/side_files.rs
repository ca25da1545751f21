//! Reading of the settings that kvraft 0.1 kept in files beside `cluster.toml`.
//!
//! A side file counts as its keys, unless `cluster.toml` has them. So side files that remain after
//! a crash during their [migration](crate::settings::migration) change nothing.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use toml_edit::{DocumentMut, Item, Table, TableLike};

use crate::file::{parse_document, read_text};
use crate::{ConfigError, RequestSettings, ignore_not_found, parse_toml};

pub const NAMES: [&str; 5] =
    ["fixed-timeouts", "gateway-errors-3.6", "limits", "client-threads", "requests.toml"];

/// The side files of one cluster.
pub struct SideFiles {
    cluster_toml: PathBuf,
    /// Their values, in the sections of `cluster.toml`.
    values: Table,
}

impl SideFiles {
    /// Must be called before `cluster_toml` is read. Otherwise a migration in between would hide
    /// the values.
    pub fn beside(cluster_toml: &Path) -> Result<SideFiles, ConfigError> {
        let mut values = Table::new();
        for name in NAMES {
            let path = cluster_toml.with_file_name(name);
            let text = match read_text(&path) {
                Err(ConfigError::Unreadable { source, .. })
                    if source.kind() == ErrorKind::NotFound =>
                {
                    continue;
                }
                text => text?,
            };
            let as_toml = match name {
                "fixed-timeouts" => "timeouts = \"fixed\"".to_owned(),
                "gateway-errors-3.6" => "[clients]\ngateway_errors = \"3.6\"".to_owned(),
                "limits" => format!("lowered_limits = \"{text}\""),
                "client-threads" => format!("[clients]\nthreads = {text}"),
                _ => {
                    let requests: RequestSettings = parse_toml(&path, &text)?;
                    format!(
                        "[requests]\nmax_txn_ops = {}\nmax_request_bytes = {}",
                        requests.max_txn_ops, requests.max_request_bytes
                    )
                }
            };
            add_missing(&mut values, parse_document(&path, &as_toml)?.as_table());
        }
        Ok(SideFiles { cluster_toml: cluster_toml.to_owned(), values })
    }

    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Adds the values whose keys `document` lacks.
    pub fn add_to(&self, document: &mut DocumentMut) {
        add_missing(document.as_table_mut(), &self.values);
    }

    pub fn remove(&self) -> Result<(), ConfigError> {
        for path in NAMES.map(|name| self.cluster_toml.with_file_name(name)) {
            let removed = ignore_not_found(fs::remove_file(&path));
            removed.map_err(|source| ConfigError::Unwritable { path, source })?;
        }
        Ok(())
    }
}

fn add_missing(table: &mut dyn TableLike, values: &Table) {
    for (key, item) in values {
        let Item::Table(section) = item else {
            table.entry(key).or_insert(item.clone());
            continue;
        };
        if let Some(table) = table.entry(key).or_insert(toml_edit::table()).as_table_like_mut() {
            add_missing(table, section);
        }
    }
}
