//! Program that a cluster's members run.

use std::path::{Path, PathBuf};

use crate::ClusterStatus;

/// True if the members are a real etcd. They then serve no native API and report no state hash.
pub fn is_etcd(status: &ClusterStatus) -> bool {
    kvraft_config::etcd::is_etcd(&status.directory)
}

/// Returns the file in which a sidecar says why it cannot intercept etcd's syncs.
pub fn sync_filter_error_file(node_directory: &Path) -> PathBuf {
    node_directory.join("sync-filter-error")
}
