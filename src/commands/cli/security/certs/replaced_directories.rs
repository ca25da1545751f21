//! Nodes that cannot read their certificates any more.
//!
//! A node's sandbox allows the very directory that existed at the node's start. If that is deleted
//! and created again, the node keeps its old certificate and its old trust. It would then ignore a
//! revocation, and a new authority would lock all clients out.

use std::time::{Duration, UNIX_EPOCH};

use crate::Global;
use crate::failure::Failure;
use kvraft_config::{ClusterDirectory, TlsMode};
use kvraft_control::NodeState;
use kvraft_host::ca::node_name;
use kvraft_host::node_files::sandbox::{self, SandboxSupport};
use kvraft_net::tls::cluster_mode;
use kvraft_supervisor::engine::Feature;
use kvraft_supervisor::launch;

/// Fails if a running node would miss a change of the certificates.
pub async fn check(global: &Global, directory: &ClusterDirectory) -> Result<(), Failure> {
    let has_sandbox = global.cluster().engine().supports(Feature::NodeSettings)
        && matches!(sandbox::support(), SandboxSupport::Full | SandboxSupport::Partial);
    if !has_sandbox || cluster_mode(directory) == TlsMode::Off {
        return Ok(());
    }
    let Ok(supervisor) = launch::connect(directory).await else { return Ok(()) };
    let status = supervisor.status().await?;
    let affected = status.nodes.iter().filter(|it| is_replaced(directory, it) == Some(true));
    let nodes = Vec::from_iter(affected.map(|it| it.node.to_string())).join(",");
    if nodes.is_empty() {
        return Ok(());
    }
    let message = format!(
        "nothing was changed, because nodes cannot read the directories in {} that were created \
         after their start",
        directory.tls().display()
    );
    let restart = global.command("node restart").arg(nodes);
    Err(Failure::failed(message).suggest("restart them, and then try again", restart))
}

/// Returns `None` if the node does not run, or the file system stores no times of creation.
fn is_replaced(directory: &ClusterDirectory, node: &NodeState) -> Option<bool> {
    let uptime = node.report.as_ref().filter(|_| node.state.is_alive())?.uptime_millis;
    let started = UNIX_EPOCH + Duration::from_millis(node.report_millis?.saturating_sub(uptime));
    let created = directory.tls().join(node_name(node.node)).metadata().ok()?.created().ok()?;
    Some(created > started)
}
