//! A backup that is made from a node's log instead of its state.
//!
//! A node that starts without a quorum cannot learn which of its entries are committed. Its state
//! is that of its last snapshot, or empty, although its log has everything since. So this backup
//! contains all entries, as a [recovery](crate::recover) does.

use std::fs;
use std::path::Path;

use bytes::Bytes;

use super::{BackupError, identity_in_backups, io_error};
use crate::offline_log;
use kvraft_config::ClusterDirectory;
use kvraft_core_api::SnapshotMetadata;
use kvraft_kv::StateMachine;
use kvraft_storage::Identity;
use kvraft_storage::snapshot_format::SnapshotEncoder;
use kvraft_types::{ClusterId, NodeId};

/// Returns the one of `nodes` with the most advanced log, if that is ahead of the log of `first`.
/// The nodes may run. A log that cannot be read does not count.
pub fn node_ahead_of(
    directory: &ClusterDirectory,
    first: Identity,
    nodes: &[NodeId],
) -> Option<NodeId> {
    let end = |node: NodeId| {
        let log = directory.node(node).log_directory();
        let summary = offline_log::inspect(&log, Identity { node, ..first });
        summary.ok().map(|summary| summary.end())
    };
    let others = nodes.iter().copied().filter(|node| *node != first.node);
    let (best, node) = others.filter_map(|node| Some((end(node)?, node))).max()?;
    // This log is read last, because all logs grow while the cluster has a quorum.
    (best > end(first.node)?).then_some(node)
}

/// State after the last entry of a log.
pub struct LogState {
    cluster: ClusterId,
    pub mark: SnapshotMetadata,
    pub machine: StateMachine,
}

impl LogState {
    /// Reads the `log` of `identity` from a copy in the empty directory `scratch`, because its node
    /// may run and hold the lock.
    pub fn read(log: &Path, identity: Identity, scratch: &Path) -> Result<LogState, BackupError> {
        for entry in fs::read_dir(log).map_err(io_error("read", log))? {
            let entry = entry.map_err(io_error("read", log))?;
            let path = entry.path();
            if path.is_file() {
                let copy = scratch.join(entry.file_name());
                fs::copy(&path, &copy).map_err(io_error("copy the log to", &copy))?;
            }
        }
        let summary = offline_log::inspect(scratch, identity)?;
        let (index, term) = (summary.last_index, summary.last_term);
        let mark = SnapshotMetadata { index, term, configuration: summary.configuration };
        let machine = offline_log::replay(scratch, identity)?;
        // In a local cluster, the path is `<cluster>/nodes/<id>/log`.
        let cluster = identity_in_backups(identity.cluster, &log.join("../../.."));
        Ok(LogState { cluster, mark, machine })
    }

    /// Passes the bytes of the snapshot to `write`, and returns their number.
    pub fn encode<E>(&self, mut write: impl FnMut(Bytes) -> Result<(), E>) -> Result<u64, E> {
        let (mut encoder, header) = SnapshotEncoder::begin(self.cluster, &self.mark);
        write(header)?;
        for part in self.machine.snapshot() {
            write(encoder.part(&part))?;
        }
        write(encoder.end())?;
        Ok(encoder.offset())
    }
}
