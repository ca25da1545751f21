//! Restart of all nodes, one after the other, while the cluster continues to serve requests.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use kvraft_control::{Action, ClusterStatus, ControlError, NodeState, State, SupervisorClient};
use kvraft_text::units::short_duration;
use kvraft_types::NodeId;

/// Interval between status requests to the supervisor.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Time allowed for a leader to transfer its leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub enum RestartError {
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error("node {node} was not ready again after {}", short_duration(*timeout))]
    NotReady { node: NodeId, timeout: Duration },
    #[error("node {node} does not run again: {problem}")]
    GivenUp { node: NodeId, problem: String },
}

/// Returns the nodes that have a process, in the order in which to restart them.
pub fn order(status: &ClusterStatus) -> Vec<NodeId> {
    let alive = status.nodes.iter().filter(|node| node.state.is_alive());
    restart_order(alive.map(|node| (node.node, node.is_ready())).collect(), status.leader)
}

/// Sorts nodes, each given with its readiness. Nodes that are not ready come first: they may lack
/// part of the log, and the cluster needs the others until they have it. The leader comes last.
fn restart_order(mut nodes: Vec<(NodeId, bool)>, leader: Option<NodeId>) -> Vec<NodeId> {
    nodes.sort_by_key(|(node, is_ready)| (Some(*node) == leader, *is_ready, *node));
    nodes.into_iter().map(|(node, _)| node).collect()
}

/// Restarts one node and waits until it is ready and the cluster has a leader. A leader first
/// transfers its leadership, and `still_leads` gets the error if that fails.
pub async fn restart(
    supervisor: &SupervisorClient,
    node: NodeId,
    timeout: Duration,
    still_leads: impl Fn(ControlError),
) -> Result<(), RestartError> {
    // A transfer is abandoned after an election timeout. On a busy machine, it may need a second
    // attempt.
    for is_last in [false, true] {
        let status = supervisor.status().await?;
        if status.leader != Some(node) || !status.consensus().capabilities().stable_leader {
            break;
        }
        match supervisor.transfer(None, timeout.min(TRANSFER_TIMEOUT)).await {
            Ok(_) => break,
            // A cluster of one has no other voter. Otherwise, the restart causes only a short gap.
            Err(error) if is_last => still_leads(error),
            Err(_) => {}
        }
    }
    supervisor.act(Some(node), Action::Restart, true).await?;
    let deadline = Instant::now() + timeout;
    loop {
        let status = supervisor.status().await?;
        if status.leader.is_some() && is_ready(&status, node) {
            return Ok(());
        }
        if let Some(state) = status.node(node).filter(|it| it.state == State::CrashLooping) {
            let problem = state.problem.clone().unwrap_or_default();
            return Err(RestartError::GivenUp { node, problem });
        }
        if Instant::now() >= deadline {
            return Err(RestartError::NotReady { node, timeout });
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn is_ready(status: &ClusterStatus, node: NodeId) -> bool {
    status.node(node).is_some_and(NodeState::is_ready)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_lacks_some_of_the_log_is_restarted_before_those_that_have_it() {
        let nodes = [(1, true), (2, true), (3, false), (4, true)];
        let nodes = nodes.map(|(node, is_ready)| (NodeId(node), is_ready)).to_vec();
        assert_eq!(restart_order(nodes, Some(NodeId(1))), [3, 2, 4, 1].map(NodeId));
    }
}
