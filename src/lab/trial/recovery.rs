//! Final check that a cluster becomes ready in time, as far as its [`obstacles`] allow.

use std::time::Duration;

use tokio::time::Instant;

use super::check::Unmet;
use super::obstacles::{self, Obstacle, prevents_quorum, serves_despite_obstacles, silenced_nodes};
use super::wording::node_list;
use kvraft_config::Address;
use kvraft_control::{ClusterStatus, SupervisorClient};
use kvraft_health::{HealthReport, ProblemKind};
use kvraft_supervisor::launch::{self, LaunchError};
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Time limit for a cluster without faults to become ready.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Recovery {
    pub outcome: Result<String, Unmet>,
    /// Nodes that the other final checks must leave out.
    pub omitted: Vec<NodeId>,
    /// Causes of that.
    pub obstacles: Vec<Obstacle>,
}

impl Recovery {
    pub async fn wait(supervisor: &Address) -> Recovery {
        let began = Instant::now();
        let supervisor = match SupervisorClient::connect(supervisor).await {
            Ok(supervisor) => supervisor,
            Err(error) => return Recovery::of_all_nodes(Err(error.into())),
        };
        let deadline = unix_millis() + RECOVERY_TIMEOUT.as_millis() as u64;
        let waited = launch::wait_for(&supervisor, RECOVERY_TIMEOUT, |status| {
            if silenced_nodes(status).is_empty() && !prevents_quorum(status, deadline) {
                return Ok(launch::has_started(status)? && is_final(&status.health));
            }
            Ok(serves_despite_obstacles(status) || prevents_quorum(status, deadline))
        });
        match waited.await {
            Ok(status) if prevents_quorum(&status, deadline) => Recovery::prevented(
                &status,
                obstacles::silencing(&status),
                "the cluster has no quorum",
            ),
            Ok(status) => Recovery::reached(&status, began.elapsed()),
            Err(error) => Recovery::failed(&supervisor, error).await,
        }
    }

    fn of_all_nodes(outcome: Result<String, Unmet>) -> Recovery {
        Recovery { outcome, omitted: Vec::new(), obstacles: Vec::new() }
    }

    fn reached(status: &ClusterStatus, took: Duration) -> Recovery {
        let health = &status.health;
        let omitted = silenced_nodes(status);
        let outcome = if health.has(ProblemKind::AlarmCorrupt) {
            Err(Unmet::Broken(health.describe_problems()))
        } else if health.has(ProblemKind::AlarmNospace) {
            // A full store is right to refuse writes, but its clients have then stopped testing it.
            Err(Unmet::Unseen(health.describe_problems()))
        } else if omitted.is_empty() {
            let millis = took.as_millis();
            Ok(format!("every node was ready {millis} ms after the last fault had ended"))
        } else {
            Ok(format!("every node except {} was ready", node_list(&omitted)))
        };
        Recovery { outcome, omitted, obstacles: obstacles::silencing(status) }
    }

    fn prevented(status: &ClusterStatus, obstacles: Vec<Obstacle>, symptom: &str) -> Recovery {
        let why = format!("{symptom} under {}", obstacles::describe(&obstacles));
        let omitted = status.nodes.iter().map(|it| it.node).collect();
        Recovery { outcome: Err(Unmet::Unseen(why)), omitted, obstacles }
    }

    async fn failed(supervisor: &SupervisorClient, error: LaunchError) -> Recovery {
        let status = match supervisor.status().await {
            Ok(status) => status,
            Err(silent) => return Recovery::of_all_nodes(Err(silent.into())),
        };
        let obstacles = Obstacle::all(&status, &status.active_faults);
        if !obstacles.is_empty() {
            Recovery::prevented(&status, obstacles, "the cluster did not become ready")
        } else if status.health.has(ProblemKind::DiskFull) {
            Recovery::of_all_nodes(Err(Unmet::Unseen(error.to_string())))
        } else {
            Recovery::of_all_nodes(Err(error.into()))
        }
    }
}

/// True if waiting changes nothing: the cluster is ready, or has a problem that only an operator
/// can end. Differing states are the subject of a later check.
fn is_final(health: &HealthReport) -> bool {
    let lasting = [ProblemKind::AlarmCorrupt, ProblemKind::AlarmNospace, ProblemKind::StatesDiffer];
    health.is_ready || lasting.into_iter().any(|kind| health.has(kind))
}
