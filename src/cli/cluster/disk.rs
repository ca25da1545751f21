//! Warnings about a full disk.

use crate::output;
use kvraft_control::{ClusterStatus, State};

/// Free space below which a disk counts as full, because a new log file does not fit.
const FULL_BYTES: u64 = 1 << 20;

/// Warns if a full disk prevents writes, or soon will.
pub fn warn_if_full(status: &ClusterStatus) {
    if let Some(warning) = warning(status, is_full(status)) {
        output::warn(warning);
    }
}

/// Warns about each node on another machine whose volume is full.
pub fn warn_about_hosts(status: &ClusterStatus) {
    let reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
    for node in reports.filter(|report| report.disk_full).map(|report| report.node) {
        output::warn(format!("the volume of node {node} is full: it refuses writes"));
    }
}

fn is_full(status: &ClusterStatus) -> bool {
    let space = rustix::fs::statvfs(&status.directory);
    space.is_ok_and(|it| it.f_bavail.saturating_mul(it.f_frsize) < FULL_BYTES)
}

fn warning(status: &ClusterStatus, is_full: bool) -> Option<String> {
    let refuses = |node: &&kvraft_control::NodeState| {
        let report = node.report.as_ref().filter(|_| node.state == State::Running);
        report.is_some_and(|report| report.disk_full)
    };
    let refusing = status.nodes.iter().filter(refuses).map(|node| node.node.to_string());
    let refusing = refusing.collect::<Vec<_>>().join(", ");
    let path = status.directory.display();
    match (refusing.is_empty(), is_full) {
        (false, _) => Some(format!(
            "the disk is full: node {refusing} refuses writes until space is freed in {path}; \
             reads still work"
        )),
        (true, true) => Some(format!(
            "the disk is full: the nodes will refuse writes once their current log files fill up; \
             free some space in {path}"
        )),
        (true, false) => None,
    }
}
