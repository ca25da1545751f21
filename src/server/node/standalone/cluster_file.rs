//! The file in which a host remembers its cluster, outside the data volume.
//!
//! It is empty, or contains `cluster = ID`. Where a node cannot write such a file, as in a pod, the
//! operator supplies one with `found_until = UNIX_SECONDS`, after which no cluster is founded.

use std::cell::Cell;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::HostError;
use kvraft_config::read_toml;
use kvraft_host::node_files::DataError;
use kvraft_text::units::timestamp;
use kvraft_types::ClusterId;

/// Contents of the file.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Memory {
    pub cluster: Option<ClusterId>,
    found_until: Option<u64>,
}

#[derive(Debug)]
pub struct ClusterFile {
    path: PathBuf,
    /// Opened before the sandbox forbids it; `None` if the file is read-only.
    writable: Option<File>,
    last_read: Cell<Memory>,
}

impl ClusterFile {
    /// Opens the file, and creates it if it is missing.
    pub fn open(path: PathBuf) -> Result<ClusterFile, HostError> {
        let opened = OpenOptions::new().write(true).create(true).truncate(false).open(&path);
        let is_supplied = || read_toml(&path).is_ok_and(|it: Memory| it.is_supplied());
        let writable = match opened {
            Ok(file) => {
                let directory = File::open(path.parent().unwrap_or(Path::new("/")));
                directory.and_then(|it| it.sync_all()).map_err(DataError::file("sync", &path))?;
                Some(file)
            }
            Err(_) if is_supplied() => None,
            Err(error) => {
                return Err(HostError::Refused(format!(
                    "cannot write {}: {error}. The host remembers its cluster there; name a \
                     writable file outside the data volume with --cluster-file",
                    path.display()
                )));
            }
        };
        let memory = read_toml(&path).map_err(|error| HostError::Refused(error.to_string()))?;
        Ok(ClusterFile { path, writable, last_read: Cell::new(memory) })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the contents, or the earlier ones if the file has become unusable.
    pub fn read(&self) -> Memory {
        self.last_read.update(|earlier| read_toml(&self.path).unwrap_or(earlier));
        self.last_read.get()
    }

    /// True if the operator maintains the file, and not the node.
    pub fn is_operators(&self) -> bool {
        self.writable.is_none() || self.read().found_until.is_some()
    }

    /// Records `cluster`, unless the operator supplies the file.
    pub fn remember(&self, cluster: ClusterId) -> Result<(), HostError> {
        let Some(file) = &self.writable else { return Ok(()) };
        let memory = self.read();
        if memory.found_until.is_some() || memory.cluster == Some(cluster) {
            return Ok(());
        }
        // The length is fixed, so that one write replaces an earlier id.
        let text = format!(
            "# This host belongs to the cluster below, and never founds another one.\n\
             cluster = {:<20}\n",
            cluster.0
        );
        self.last_read.set(Memory { cluster: Some(cluster), ..memory });
        let write = || {
            file.write_all_at(text.as_bytes(), 0)?;
            file.set_len(text.len() as u64)?;
            file.sync_all()
        };
        Ok(write().map_err(DataError::file("write", &self.path))?)
    }

    /// Returns the reason why this host allows no new cluster, to follow the host's name.
    pub fn obstacle(&self, memory: Memory, unix_millis: u64) -> Option<String> {
        let path = self.path.display();
        match (memory.cluster, memory.found_until.map(|it| it.saturating_mul(1000))) {
            (Some(cluster), _) => Some(format!(
                "has no data, but {path} says that it belongs to cluster {}. Is its volume \
                 mounted? To start a new cluster, delete that file on every host and restart",
                cluster.0
            )),
            (None, Some(until)) if until < unix_millis => Some(format!(
                "has no data, and {path} allows no new cluster after {}. Is its volume mounted? \
                 To start a new cluster, move `found_until` into the future",
                timestamp(until)
            )),
            _ => None,
        }
    }
}

impl Memory {
    fn is_supplied(self) -> bool {
        self.cluster.is_some() || self.found_until.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remembered_cluster_or_a_past_deadline_prevents_founding() {
        let directory = tempfile::tempdir().unwrap();
        let file = ClusterFile::open(directory.path().join("cluster")).unwrap();
        let obstacle = |millis| file.obstacle(file.read(), millis);
        assert_eq!(obstacle(0), None);
        file.remember(ClusterId(88)).unwrap();
        file.remember(ClusterId(7)).unwrap();
        assert!(obstacle(0).unwrap().contains("belongs to cluster 7."));
        std::fs::write(file.path(), "found_until = 100").unwrap();
        file.remember(ClusterId(7)).unwrap();
        assert_eq!(obstacle(100_000), None);
        assert!(obstacle(100_001).unwrap().contains("allows no new cluster after"));
    }
}
