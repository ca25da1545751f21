//! Rescue of a cluster whose directory is deleted while it runs.
//!
//! A move to another file system is a copy and a deletion, and the copy lacks the writes that were
//! acknowledged in between. So each node has an empty directory beside the cluster's, into which it
//! saves its data. That must exist before the node enters its sandbox. The supervisor then adds its
//! own files, and gives the result a cluster's name.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use crate::cluster::Cluster;
use kvraft_config::{ClusterDirectory, ignore_not_found, outer_rescue_directory, replace_file};
use kvraft_text::unix_millis;
use kvraft_types::{ClusterId, NodeId};

/// Creates the directory for node `id`. Without it, the node only cannot be rescued.
pub fn prepare(cluster: &Cluster, id: NodeId) {
    let outer = outer_rescue_directory(cluster.directory.path(), cluster.config().id);
    let path = outer.join("nodes").join(id.to_string());
    let _ = DirBuilder::new().recursive(true).mode(0o700).create(path);
}

/// Removes the rescue directory of a cluster that is down. Fails if a node has saved data there.
pub fn remove_unused(directory: &ClusterDirectory, cluster: ClusterId) -> io::Result<()> {
    let outer = outer_rescue_directory(directory.resolved().path(), cluster);
    let nodes = outer.join("nodes");
    let places = fs::read_dir(&nodes).into_iter().flatten().flatten().map(|entry| entry.path());
    places.chain([nodes, outer]).try_for_each(|path| ignore_not_found(fs::remove_dir(path)))
}

/// Makes a cluster of the data that the nodes have saved, and of the files in `settings`.
pub fn complete(cluster: &Cluster, settings: &BTreeMap<PathBuf, Vec<u8>>) -> io::Result<()> {
    let id = cluster.config().id;
    if remove_unused(&cluster.directory, id).is_ok() {
        return Ok(());
    }
    let outer = outer_rescue_directory(cluster.directory.path(), id);
    for (path, contents) in settings {
        let inside = path.strip_prefix(cluster.directory.path()).map_err(io::Error::other)?;
        // A node that did not run has no directory.
        ignore_not_found(replace_file(&outer.join(inside), contents))?;
    }
    let rescued = ClusterDirectory::at(&outer).map_err(io::Error::other)?;
    cluster.state().write(&rescued.supervisor_json()).map_err(io::Error::other)?;
    fs::rename(&outer, outer.with_file_name(format!("rescued-{}", unix_millis())))
}
