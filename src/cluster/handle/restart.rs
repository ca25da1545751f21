//! The restart of one node of a running cluster.

use super::{ClusterHandle, token};
use kvraft_control::SupervisorClient;
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::rolling_restart::{self, RestartOptions};
use kvraft_types::NodeId;

/// Restarts `node`. `prepare` changes its files, after any prompt for a password.
pub async fn restart(
    cluster: &ClusterHandle,
    supervisor: &SupervisorClient,
    node: NodeId,
    options: RestartOptions,
    prepare: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    // Without a token, the leader of an etcd restarts without a transfer.
    let _token = token::lend(cluster, supervisor).await;
    prepare()?;
    let still_leads = |why| {
        cluster
            .operator
            .note(&format!("restarting node {node} while it is still the leader: {why}"));
    };
    rolling_restart::restart(supervisor, node, options, still_leads).await
}
