//! `kvctl cluster restart`: restarts all nodes, one after the other.

use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::Global;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use crate::units::{parse_positive_duration, short_duration};
use kvraft_control::{Action, ClusterStatus, NodeState, SupervisorClient};
use kvraft_types::NodeId;

/// Interval between status requests to the supervisor.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Time allowed for a leader to transfer its leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

/// Restart every node, one after the other, while the cluster continues to serve requests
///
/// The followers restart first. The leader restarts last, after it has transferred its leadership.
/// Each node must be ready again before the next one restarts. Stopped nodes stay stopped.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster restart

JSON fields: schema_version, restarted (ids, in this order), seconds")]
pub struct Restart {
    /// Time limit for each node to become ready again
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

/// JSON output of the command.
#[derive(Serialize)]
struct ClusterRestartOutput {
    restarted: Vec<NodeId>,
    seconds: f64,
}

pub async fn run(global: &Global, command: Restart) -> CommandResult {
    let began = Instant::now();
    let report = |node| match global.output {
        Format::Table => output::line(format!("node {node} restarted")),
        Format::Json | Format::Name => Ok(()),
    };
    let restarted = restart_all(global, command.timeout, report).await?;
    let seconds = began.elapsed().as_secs_f64();
    match global.output {
        Format::Json => output::json(&ClusterRestartOutput { restarted, seconds })?,
        Format::Name => restarted.iter().try_for_each(|node| output::line(node.to_string()))?,
        Format::Table => {}
    }
    Ok(0)
}

/// Restarts the running nodes and returns them in that order. Calls `report` after each.
pub(super) async fn restart_all(
    global: &Global,
    timeout: Duration,
    report: impl Fn(NodeId) -> Result<(), Failure>,
) -> Result<Vec<NodeId>, Failure> {
    let supervisor = super::supervisor(global).await?;
    let status = supervisor.status().await?;
    let alive = status.nodes.iter().filter(|node| node.state.is_alive());
    let alive = alive.map(|node| (node.node, node.is_ready())).collect();
    let mut restarted = Vec::new();
    for node in restart_order(alive, status.leader) {
        let progress = Progress::spinner(format!("restarting node {node}"));
        restart(&supervisor, node, timeout).await.map_err(|failure| {
            failure
                .next(format!("restarted before it: {}", output::nodes(restarted.len())))
                .next(format!("check its log: kvctl{} cluster logs --node {node}", global.flag()))
        })?;
        drop(progress);
        report(node)?;
        restarted.push(node);
    }
    Ok(restarted)
}

/// Sorts nodes, each given with its readiness. Nodes that are not ready come first: they may lack
/// part of the log, and the cluster needs the others until they have it. The leader comes last.
fn restart_order(mut nodes: Vec<(NodeId, bool)>, leader: Option<NodeId>) -> Vec<NodeId> {
    nodes.sort_by_key(|(node, is_ready)| (Some(*node) == leader, *is_ready, *node));
    nodes.into_iter().map(|(node, _)| node).collect()
}

/// Restarts one node and waits until it is ready and the cluster has a leader.
async fn restart(
    supervisor: &SupervisorClient,
    node: NodeId,
    timeout: Duration,
) -> Result<(), Failure> {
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
            Err(error) if is_last => {
                output::note(format!(
                    "restarting node {node} while it is still the leader: {error}"
                ));
            }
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
        if Instant::now() >= deadline {
            let time = short_duration(timeout);
            let what = format!("node {node} was not ready again after {time}");
            return Err(Failure::new(Exit::NoQuorum, what));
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
