//! Restart of all nodes, one after the other, while the cluster continues to serve requests.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::failure::Failure;
use kvraft_control::{Action, ClusterStatus, ControlError, NodeState, State, SupervisorClient};
use kvraft_core_api::roster::{Absence, Change};
use kvraft_text::units::short_duration;
use kvraft_types::NodeId;

/// Interval between status requests to the supervisor.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Time allowed for a leader to transfer its leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

/// Place of a member in work that goes member by member. Lower ranks come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// The member may lack part of the log, and the cluster needs the others until it has that.
    NotReady,
    Follower,
    /// The leader's absence delays every client, so a problem should show on another member first.
    Leader,
}

impl Rank {
    pub fn of(status: &ClusterStatus, node: NodeId) -> Rank {
        match (status.leader == Some(node), status.health.absence_of(node).is_none()) {
            (true, _) => Rank::Leader,
            (false, true) => Rank::Follower,
            (false, false) => Rank::NotReady,
        }
    }
}

/// Returns the nodes that have a process, in the order in which to restart them.
pub fn order(status: &ClusterStatus) -> Vec<NodeId> {
    let alive = status.nodes.iter().filter(|node| node.state.is_alive());
    let mut nodes: Vec<NodeId> = alive.map(|node| node.node).collect();
    nodes.sort_by_key(|node| (Rank::of(status, *node), *node));
    nodes
}

#[derive(Clone, Copy, Debug)]
pub struct RestartOptions {
    /// Time limit for a node to become ready again.
    pub timeout: Duration,
    /// True to proceed even if a protected cluster loses its quorum meanwhile.
    pub yes: bool,
}

/// Restarts one node and waits until it is ready and the cluster has a leader. A leader first
/// transfers its leadership, and `still_leads` gets the error if that fails.
pub async fn restart(
    supervisor: &SupervisorClient,
    node: NodeId,
    RestartOptions { timeout, yes }: RestartOptions,
    still_leads: impl Fn(ControlError),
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
            Err(error) if is_last => still_leads(error),
            Err(_) => {}
        }
    }
    supervisor.act(Some(node), Action::Restart, yes).await?;
    wait_until_ready(supervisor, node, timeout).await
}

/// Restarts one of the nodes that a user has chosen, perhaps in a cluster without a quorum. So the
/// node must become ready only if it was before, and if another one follows.
pub async fn restart_chosen(
    supervisor: &SupervisorClient,
    node: NodeId,
    RestartOptions { timeout, yes }: RestartOptions,
    is_last: bool,
) -> Result<(), Failure> {
    let was_ready = supervisor.status().await?.node(node).is_some_and(NodeState::is_ready);
    supervisor.act(Some(node), Action::Restart, yes).await?;
    if was_ready && !is_last {
        wait_until_ready(supervisor, node, timeout).await?;
    }
    Ok(())
}

/// Waits until `node` is ready and the cluster has a leader.
pub async fn wait_until_ready(
    supervisor: &SupervisorClient,
    node: NodeId,
    timeout: Duration,
) -> Result<(), Failure> {
    let deadline = Instant::now() + timeout;
    loop {
        let status = supervisor.status().await?;
        if status.leader.is_some() && is_back(&status, node) {
            return Ok(());
        }
        if let Some(state) = status.node(node).filter(|it| it.state == State::CrashLooping) {
            let problem = state.problem.clone().unwrap_or_default();
            return Err(Failure::no_quorum(format!("node {node} does not run again: {problem}")));
        }
        if Instant::now() >= deadline {
            let why = format!("node {node} was not ready again after {}", short_duration(timeout));
            return Err(Failure::no_quorum(why));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// True if `node` is ready, and the quorum does not have to wait for it before the next restart.
fn is_back(status: &ClusterStatus, node: NodeId) -> bool {
    let is_awaited = status.health.absence_of(node).is_some_and(Absence::is_passing)
        && !status.roster().survives(status.leader.map(Change::Lose));
    status.node(node).is_some_and(NodeState::is_ready) && !is_awaited
}
