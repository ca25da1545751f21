//! How far each node's log has come.
//!
//! # The problem
//!
//! An older copy of a node's whole directory looks intact. The node would vote again in a term in
//! which it has voted, and without the entries that it has acknowledged.
//!
//! # The rule
//!
//! The supervisor keeps the farthest durable position of each log outside the node's directory.
//! Terms and votes are records of the log too, so one position covers them and the entries. Only
//! synced data counts, so no crash makes a log end earlier.
//!
//! A node whose log does end earlier gets a [marker](kvraft_storage::required_end) for that run. It
//! then repairs its log like any other that has lost its end. etcd cannot, so it does not start.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use crate::cluster::Cluster;
use crate::state::{Position, StateFile};
use kvraft_config::{ClusterDirectory, etcd};
use kvraft_grpc::etcd_snapshot::wal::durable_position;
use kvraft_storage::required_end::{EndMarker, LogEnd};
use kvraft_storage::{Identity, ReadOnlyDisk};
use kvraft_types::NodeId;

/// Returns `None` if the node's files do not show a position.
fn read(state: &StateFile, directory: &ClusterDirectory, id: NodeId) -> Option<Position> {
    let node = directory.node(id);
    if etcd::has_log(node.path()) {
        let found = durable_position(&etcd::log_directory(node.path())).ok()?;
        return Some(Position { member: found.member, segment: found.file, offset: found.offset });
    }
    let mut disk = ReadOnlyDisk::open(&node.log_directory()).ok()?;
    let end = EndMarker::read(&mut disk, Identity { cluster: state.cluster, node: id })?.end;
    Some(Position { member: 0, segment: end.sequence, offset: end.offset })
}

/// Returns the position that node `id` has reached, unless its files show that position too.
pub fn missed_end(state: &StateFile, directory: &ClusterDirectory, id: NodeId) -> Option<Position> {
    let reached = *state.reached.get(&id)?;
    let found = read(state, directory, id).unwrap_or_default();
    (found.member == reached.member && found < reached).then_some(reached)
}

/// Notes how far the log of node `id` has come.
pub fn record(cluster: &Cluster, id: NodeId) {
    let Some(found) = read(&cluster.state(), &cluster.directory, id) else { return };
    let known = cluster.state().reached.get(&id).copied();
    if known.is_none_or(|known| known.member != found.member || known < found) {
        cluster.state_mut().reached.insert(id, found);
        cluster.mark_dirty();
    }
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(
        "its log is an older copy, which lacks votes and acknowledged writes: put the current \
         files back, replace the member, or without a quorum run `kvctl cluster recover`"
    )]
    WentBack,
    #[error("cannot mark its log as an older copy: {0}")]
    Marker(#[from] io::Error),
}

/// Keeps node `id` from taking part with less than it had.
pub fn prepare_start(cluster: &Cluster, id: NodeId) -> Result<(), StartError> {
    let Some(reached) = missed_end(&cluster.state(), &cluster.directory, id) else { return Ok(()) };
    if !cluster.engine.repairs_lost_end() {
        return Err(StartError::WentBack);
    }
    // A node without a log refuses to start anyway.
    Ok(kvraft_config::ignore_not_found(File::create(marker(cluster, id, reached)).map(drop))?)
}

/// Notes the end of a run. Without the marker, a recovery or a backup can read an older copy.
pub fn record_exit(cluster: &Cluster, id: NodeId) {
    if let Some(reached) = cluster.state().reached.get(&id) {
        let _ = fs::remove_file(marker(cluster, id, *reached));
    }
    record(cluster, id);
}

fn marker(cluster: &Cluster, id: NodeId, position: Position) -> PathBuf {
    let end = LogEnd { sequence: position.segment, offset: position.offset };
    cluster.directory.node(id).log_directory().join(end.marker_name())
}
