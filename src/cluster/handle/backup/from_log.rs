//! The backup of a node on this machine, from its log.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::{Destination, Fetched, unwritable};
use crate::{ClusterHandle, background};
use kvraft_control::{SnapshotDescription, SupervisorClient};
use kvraft_host::node_files::DataDirectory;
use kvraft_storage::Identity;
use kvraft_supervisor::backup::from_log::{LogState, node_ahead_of};
use kvraft_supervisor::failure::Failure;
use kvraft_types::NodeId;

/// Returns the directory of a member, running or not, whose log is ahead of that of `node`.
pub async fn find_newer(
    cluster: &ClusterHandle,
    supervisor: &SupervisorClient,
    node: NodeId,
) -> Result<Option<PathBuf>, Failure> {
    let status = supervisor.status().await?;
    let directory = cluster.directory()?;
    let identity = Identity { cluster: status.cluster, node };
    let nodes: Vec<_> = status.nodes.iter().map(|it| it.node).collect();
    background::run(cluster, "comparing the logs", move || {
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
) -> Result<Fetched, Failure> {
    let data = DataDirectory::at(directory)?;
    let identity = data.identity()?.ok_or_else(|| {
        Failure::failed(format!("{} has no log", directory.display()))
            .next("run this on a survivor")
    })?;
    let mut builder = tempfile::Builder::new();
    builder.prefix("kvctl-").permissions(Permissions::from_mode(0o700));
    let scratch = builder.tempdir().map_err(|error| {
        Failure::failed(format!("cannot create a directory for a copy of the log: {error}"))
            .next("name another place in TMPDIR")
    })?;
    let copy = scratch.path().to_owned();
    let read = move || LogState::read(&data.log(), identity, &copy);
    let state = background::run(cluster, "reading the log", read).await?;
    let state = state.map_err(|error| {
        Failure::failed(format!("cannot use the log in {}: {error}", directory.display()))
            .next("if its node is busy, stop it first; if the log is damaged, use another node")
    })?;
    let mut sink = destination.open()?;
    let bytes = state.encode(|bytes| sink.push(&bytes)).map_err(unwritable)?;
    sink.finish().map_err(unwritable)?;
    let snapshot = SnapshotDescription { index: state.mark.index, term: state.mark.term, bytes };
    Ok(Fetched { node: identity.node, revision: state.machine.revision(), snapshot })
}
