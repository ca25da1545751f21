//! Program that a cluster's members run.

use crate::ClusterStatus;

/// True if the members are a real etcd. They then serve no native API and report no state hash.
pub fn is_etcd(status: &ClusterStatus) -> bool {
    kvraft_config::etcd::is_etcd(&status.directory)
}
