//! The backup of a node on this machine, from its log.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::{Destination, Fetched};
use crate::error::SaveError;
use crate::{Activity, ClusterHandle, HandleError, background};
use kvraft_control::{SnapshotDescription, SupervisorClient};
use kvraft_node_files::DataDirectory;
use kvraft_storage::Identity;
use kvraft_supervisor::backup::from_log::{LogState, node_ahead_of};
use kvraft_types::NodeId;

/// Returns the directory of a member, running or not, whose log is ahead of that of `node`.
pub async fn find_newer(
    cluster: &ClusterHandle,
    supervisor: &SupervisorClient,
    node: NodeId,
) -> Result<Option<PathBuf>, HandleError> {
    let status = supervisor.status().await?;
    let directory = cluster.directory()?;
    let identity = Identity { cluster: status.cluster, node };
    let nodes: Vec<_> = status.nodes.iter().map(|it| it.node).collect();
    background::run(cluster, Activity::ComparingLogs, move || {
        let newer = node_ahead_of(&directory, identity, &nodes)?;
        Some(directory.node(newer).path().to_owned())
    })
    .await
}

/// Writes the state after all entries of the node in `directory`, which may run.
pub async fn fetch(
    cluster: &ClusterHandle,
    directory: &Path,
    destination: Destination<'_>,
) -> Result<Fetched, HandleError> {
    let data = DataDirectory::at(directory)?;
    let identity = data.identity()?.ok_or_else(|| SaveError::NoLog(directory.to_owned()))?;
    let mut builder = tempfile::Builder::new();
    builder.prefix("kvctl-").permissions(Permissions::from_mode(0o700));
    let scratch = builder.tempdir().map_err(SaveError::Scratch)?;
    let copy = scratch.path().to_owned();
    let read = move || LogState::read(&data.log(), identity, &copy);
    let state = background::run(cluster, Activity::ReadingLog, read).await?;
    let state = state.map_err(|source| SaveError::UnusableLog {
        directory: directory.to_owned(),
        source: Box::new(source),
    })?;
    let mut sink = destination.open()?;
    let bytes = state.encode(|bytes| sink.push(&bytes)).map_err(SaveError::Unwritable)?;
    sink.finish().map_err(SaveError::Unwritable)?;
    let snapshot = SnapshotDescription { index: state.mark.index, term: state.mark.term, bytes };
    Ok(Fetched { node: identity.node, revision: state.machine.revision(), snapshot })
}
