//! Final check that a cluster without faults becomes ready in time.

use std::time::Duration;

use tokio::time::Instant;

use super::check::{TrialCheck, Unmet};
use kvraft_config::Address;
use kvraft_control::{SupervisorClient, requests};
use kvraft_health::{HealthReport, ProblemKind};
use kvraft_supervisor::launch::{self, LaunchError};

/// Checks the recovery after a trial that began at `began_millis` (Unix time).
pub async fn check_recovery(
    supervisor: &Address,
    began_millis: u64,
    timeout: Duration,
) -> TrialCheck {
    TrialCheck::new("recovery", wait_for_recovery(supervisor, began_millis, timeout).await)
}

async fn wait_for_recovery(
    supervisor: &Address,
    began_millis: u64,
    timeout: Duration,
) -> Result<String, Unmet> {
    let began = Instant::now();
    let supervisor = SupervisorClient::connect(supervisor).await?;
    let waited = launch::wait_for(&supervisor, timeout, |report| {
        Ok(launch::has_started(report)? && is_final(&report.health))
    });
    let health = match waited.await {
        Ok(report) => report.health,
        Err(error) => return Err(blame(&supervisor, began_millis, error).await),
    };
    if health.has(ProblemKind::AlarmCorrupt) {
        return Err(Unmet::Broken(health.describe_problems()));
    }
    // A full store is right to refuse writes, but its clients have then stopped testing it.
    if health.has(ProblemKind::AlarmNospace) {
        return Err(Unmet::Unseen(health.describe_problems()));
    }
    let millis = began.elapsed().as_millis();
    Ok(format!("every node was ready {millis} ms after the last fault had ended"))
}

/// True if waiting changes nothing: the cluster is ready, or has a problem that only an operator
/// can end. Differing states are the subject of a later check.
fn is_final(health: &HealthReport) -> bool {
    let lasting = [ProblemKind::AlarmCorrupt, ProblemKind::AlarmNospace, ProblemKind::StatesDiffer];
    health.is_ready || lasting.into_iter().any(|kind| health.has(kind))
}

/// A missing recovery is no violation if a fault from before the trial, or a full disk, explains
/// it.
async fn blame(supervisor: &SupervisorClient, began_millis: u64, error: LaunchError) -> Unmet {
    let faults = requests::faults(supervisor).await.unwrap_or_default();
    if let Some(fault) = faults.iter().find(|fault| fault.since_millis <= began_millis) {
        return Unmet::Unseen(format!("{error}; `{fault}` is still active; use `chaos heal`"));
    }
    match supervisor.health().await {
        Ok(health) if health.has(ProblemKind::DiskFull) => Unmet::Unseen(error.to_string()),
        _ => error.into(),
    }
}
