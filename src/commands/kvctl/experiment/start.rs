//! State that a cluster must reach before a trial starts.

use std::time::Duration;

use kvraft_cli::Global;
use kvraft_cli::common::health;
use kvraft_cli::failure::{Exit, Failure};
use kvraft_cli::output::Progress;
use kvraft_control::SupervisorClient;
use kvraft_health::{Health, HealthReport, ProblemKind};
use kvraft_supervisor::launch;
use kvraft_trial::obstacles::serves_despite_obstacles;

/// Waits until the cluster accepts writes, and every node that no user has cut off follows a
/// leader. Nodes whose states differ do not prevent a trial, which will show the consequences.
pub async fn wait_until_writable(
    global: &Global,
    supervisor: &SupervisorClient,
    timeout: Duration,
) -> Result<(), Failure> {
    let _progress = Progress::spinner("waiting for every node to be ready");
    let waited = launch::wait_for(supervisor, timeout, |status| {
        let is_decided = status.health.health != Health::NotReady || is_refusing(&status.health);
        Ok(serves_despite_obstacles(status) || launch::has_started(status)? && is_decided)
    });
    let failure = match waited.await {
        Ok(status) if status.health.health != Health::NotReady => return Ok(()),
        Ok(status) => Failure::new(
            Exit::Undecided,
            format!(
                "nothing can be verified, because the cluster refuses writes: {}",
                status.health.describe_problems()
            ),
        ),
        Err(error) => error.into(),
    };
    Err(health::explain(global, failure).await)
}

/// True if only an operator can make the cluster accept writes again.
fn is_refusing(health: &HealthReport) -> bool {
    health.has(ProblemKind::AlarmNospace) || health.has(ProblemKind::AlarmCorrupt)
}
