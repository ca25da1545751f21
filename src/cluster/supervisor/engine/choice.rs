//! Choice of the engine: the file `etcd.toml` marks a cluster that runs etcd.

use std::path::Path;
use std::{fs, io};

use super::Engine;
use super::etcd::Etcd;
use super::kvraft::Kvraft;
use kvraft_config::etcd::{EtcdSettings, PROCESS_NAME, data_directory, settings_file};
use kvraft_config::{NodeDirectory, ignore_not_found, replace_file};
use kvraft_control::ClusterStatus;
use kvraft_process::{self as process, Identity};

/// Returns the engine of the cluster in a directory.
pub fn of(cluster_directory: &Path) -> &'static dyn Engine {
    if settings_file(cluster_directory).exists() { &Etcd } else { &Kvraft }
}

pub fn of_status(status: &ClusterStatus) -> &'static dyn Engine {
    of(&status.directory)
}

/// Returns all processes of a node with either engine, because its cluster's settings may be gone.
pub fn node_processes(node: &NodeDirectory) -> io::Result<Vec<Identity>> {
    let mut found = process::running("kvnode", &node.node_toml())?;
    let data = data_directory(node.path());
    if data.exists() {
        found.extend(process::running(PROCESS_NAME, &data)?);
    }
    Ok(found)
}

/// Engine of a new cluster, with its own settings.
#[derive(Clone, Debug, Default)]
pub enum EngineSettings {
    #[default]
    Kvraft,
    Etcd(EtcdSettings),
}

impl EngineSettings {
    pub fn engine(&self) -> &'static dyn Engine {
        match self {
            EngineSettings::Kvraft => &Kvraft,
            EngineSettings::Etcd(_) => &Etcd,
        }
    }

    /// Records the engine in an existing directory. This must precede the cluster's
    /// `cluster.toml`, from which on other commands may start it.
    pub fn save(&self, cluster_directory: &Path) -> io::Result<()> {
        let path = settings_file(cluster_directory);
        match self {
            // An earlier attempt to create the cluster may have left the file.
            EngineSettings::Kvraft => ignore_not_found(fs::remove_file(path)),
            EngineSettings::Etcd(settings) => {
                let text = settings.to_commented_toml().map_err(io::Error::other)?;
                replace_file(&path, text.as_bytes())
            }
        }
    }
}
