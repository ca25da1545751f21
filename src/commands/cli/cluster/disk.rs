//! Warning about a local disk that is full, before a node has noticed.

use crate::output;
use kvraft_control::ClusterStatus;

/// Free space below which a disk counts as full, because a new log file does not fit.
const FULL_BYTES: u64 = 1 << 20;

/// Warns if the disk of the cluster's directory is full.
pub fn warn_if_full(status: &ClusterStatus) {
    let space = rustix::fs::statvfs(&status.directory);
    if space.is_ok_and(|it| it.f_bavail.saturating_mul(it.f_frsize) < FULL_BYTES) {
        output::warn(format!(
            "the disk is full: a node refuses writes once its current log file fills up; free \
             some space in {}",
            status.directory.display()
        ));
    }
}
