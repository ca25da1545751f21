//! Choice of the engine: the file `etcd.toml` marks a cluster that runs etcd.

use std::path::Path;
use std::{fs, io};

use super::etcd::Etcd;
use super::kvraft::Kvraft;
use super::{Driver, Engine};
use kvraft_config::etcd::{EtcdSettings, PROCESS_NAME, data_directory, settings_file};
use kvraft_config::{NodeDirectory, ignore_not_found, replace_file};
use kvraft_control::ClusterStatus;
use kvraft_host::process::{Identity, ProcessList};

/// Returns the engine of the cluster in a directory.
pub fn of(cluster_directory: &Path) -> &'static dyn Engine {
    driver_of(cluster_directory)
}

pub fn driver_of(cluster_directory: &Path) -> &'static dyn Driver {
    if settings_file(cluster_directory).exists() { &Etcd } else { &Kvraft }
}

pub fn of_status(status: &ClusterStatus) -> &'static dyn Engine {
    of(&status.directory)
}

/// Returns all processes of a node with either engine, because its cluster's settings may be gone.
pub fn node_processes(processes: &ProcessList, node: &NodeDirectory) -> io::Result<Vec<Identity>> {
    let mut found = processes.running("kvnode", &node.node_toml())?;
    let data = data_directory(node.path());
    if data.exists() {
        found.extend(processes.running(PROCESS_NAME, &data)?);
    }
    Ok(found)
}

/// Engine of a new cluster, with its own settings. The default is kvraft.
#[derive(Clone, Debug, Default)]
pub struct EngineSettings {
    etcd: Option<EtcdSettings>,
}

impl From<EtcdSettings> for EngineSettings {
    fn from(settings: EtcdSettings) -> EngineSettings {
        EngineSettings { etcd: Some(settings) }
    }
}

/// Returns the settings of an etcd. As a method, this would reach every user of the type.
pub fn etcd_settings(settings: &EngineSettings) -> Option<&EtcdSettings> {
    settings.etcd.as_ref()
}

impl EngineSettings {
    pub fn engine(&self) -> &'static dyn Engine {
        if self.etcd.is_some() { &Etcd } else { &Kvraft }
    }

    /// Records the engine in an existing directory. This must precede the cluster's
    /// `cluster.toml`, from which on other commands may start it.
    pub fn save(&self, cluster_directory: &Path) -> io::Result<()> {
        let path = settings_file(cluster_directory);
        match &self.etcd {
            // An earlier attempt to create the cluster may have left the file.
            None => ignore_not_found(fs::remove_file(path)),
            Some(settings) => {
                let text = settings.to_commented_toml().map_err(io::Error::other)?;
                replace_file(&path, text.as_bytes())
            }
        }
    }
}
