//! Waiting for an election, before an action that names nodes by their role.

use std::time::Duration;

use super::{Until, wait};
use kvraft_config::{ClusterConfig, ClusterDirectory, Timings};
use kvraft_control::{ClusterStatus, ControlError, SupervisorClient};
use kvraft_health::ElectionTimeout;

/// Number of elections that an action waits for if it needs a leader. Votes can be split.
const ELECTIONS: u32 = 10;

/// Shortest wait for a leader.
const MIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Longest wait for a leader. Slow motion stretches it in the supervisor, but not for a command,
/// whose user would otherwise wait minutes to learn that there is no quorum.
const MAX_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the maximum wait for a leader. Elections take longer in etcd, in slow motion, and while
/// the nodes report `timeouts` that have grown.
pub(crate) fn leader_timeout(timings: &Timings, timeouts: &[ElectionTimeout]) -> Duration {
    let grown = timeouts.iter().filter(|it| it.has_grown()).map(|it| it.max_millis);
    let election = Duration::from_millis(grown.fold(timings.election_timeout_max_millis, u64::max));
    election.saturating_mul(ELECTIONS).clamp(MIN_TIMEOUT, MAX_TIMEOUT) * timings.slow.0
}

/// Gives a cluster without a leader the time to elect one. It reports no error, because the
/// caller's next request can say better what is missing.
pub async fn wait_for_election(client: &SupervisorClient) {
    let Ok(status) = client.status().await else { return };
    if status.leader.is_none() {
        let timeout =
            leader_timeout(&timings(&status).unwrap_or_default(), &status.health.grown_timeouts);
        let _ = wait(client, Until::Leader, timeout.min(MAX_TIMEOUT), |_| {}).await;
    }
}

fn timings(status: &ClusterStatus) -> Option<Timings> {
    let directory = ClusterDirectory::at(&status.directory).ok()?;
    Some(ClusterConfig::read(&directory.cluster_toml()).ok()?.timings)
}

/// Repeats a refused request once there is a leader, because it may have named the leader during
/// an election. Any other refusal repeats itself.
pub async fn with_leader<T, F: Future<Output = Result<T, ControlError>>>(
    client: &SupervisorClient,
    request: impl Fn() -> F,
) -> Result<T, ControlError> {
    match request().await {
        Err(ControlError::Refused(_)) => {
            wait_for_election(client).await;
            request().await
        }
        other => other,
    }
}
