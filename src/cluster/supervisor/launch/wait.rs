//! Waiting for a cluster to reach a state of health.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::LaunchError;
use crate::poll_interval;
use kvraft_control::{ClusterStatus, State, SupervisorClient};
use kvraft_host::process::spawn::last_lines;

/// Condition that [`wait`] waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The cluster has a leader.
    Leader,
    /// The cluster accepts writes, and every node that should run is ready.
    Ready,
}

/// Waits until the condition holds. Passes each status to `progress`.
pub async fn wait(
    client: &SupervisorClient,
    until: Until,
    timeout: Duration,
    mut progress: impl FnMut(&ClusterStatus),
) -> Result<ClusterStatus, LaunchError> {
    wait_for(client, timeout, |status| {
        progress(status);
        is_reached(until, status)
    })
    .await
}

/// True if the condition holds. Fails if it cannot hold until an operator acts.
pub fn is_reached(until: Until, status: &ClusterStatus) -> Result<bool, LaunchError> {
    match until {
        Until::Leader => Ok(status.leader.is_some()),
        Until::Ready => check_nodes(status).map(|()| status.health.is_ready),
    }
}

/// True if every node that should run follows a leader. Commands that start a cluster wait only
/// for this, because a full cluster must start before it can be repaired.
pub fn has_started(status: &ClusterStatus) -> Result<bool, LaunchError> {
    check_nodes(status).map(|()| status.health.has_started)
}

/// Waits until `is_done` accepts a status, or fails.
pub async fn wait_for(
    client: &SupervisorClient,
    timeout: Duration,
    mut is_done: impl FnMut(&ClusterStatus) -> Result<bool, LaunchError>,
) -> Result<ClusterStatus, LaunchError> {
    let end = Instant::now() + timeout;
    loop {
        let start = Instant::now();
        let status = client.status().await?;
        if is_done(&status)? {
            return Ok(status);
        }
        if Instant::now() >= end {
            let (name, why) = (status.name, status.health.describe_problems());
            return Err(LaunchError::NotReady { name, patience: timeout, why });
        }
        sleep(poll_interval::after(start.elapsed())).await;
    }
}

/// Fails if the supervisor has given up a node.
fn check_nodes(status: &ClusterStatus) -> Result<(), LaunchError> {
    let Some(lost) = status.nodes.iter().find(|node| node.state == State::CrashLooping) else {
        return Ok(());
    };
    let output = last_lines(&lost.log, 5);
    let problem = lost.problem.as_deref().unwrap_or("it is not running");
    let log = lost.log.display();
    let why = format!("node {} failed: {problem}\nlast lines of {log}:\n{output}", lost.node);
    Err(LaunchError::NodeFailed { name: status.name.clone(), why })
}
