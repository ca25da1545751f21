//! Problems of a cluster's health in words, with the next step for each.

use crate::Global;
use crate::failure::Failure;
use crate::output;
use kvraft_chaos::Fault;
use kvraft_control::health::cluster_report;
use kvraft_control::{SupervisorClient, requests};
use kvraft_health::{HealthReport, Problem, ProblemKind};

/// Warns about the problems that the nodes' states and roles do not show, and names the longest
/// of the timeouts that have grown.
pub fn warn(global: &Global, health: &HealthReport) {
    for problem in health.problems.iter().filter(|problem| problem.kind.label().is_some()) {
        match remedy(global, problem) {
            Some(remedy) => output::warn(format!("{}; {remedy}", problem.detail)),
            None => output::warn(&problem.detail),
        }
    }
    match health.grown_timeouts.first() {
        Some(longest) if longest.is_at_limit() => output::warn(longest.to_string()),
        Some(longest) => output::note(longest.to_string()),
        None => {}
    }
}

fn remedy(global: &Global, problem: &Problem) -> Option<String> {
    let kvctl = format!("kvctl{}", global.flag());
    Some(match problem.kind {
        ProblemKind::AlarmNospace => {
            format!(
                "delete keys, and then run: {kvctl} compact; {kvctl} defrag; {kvctl} alarm disarm"
            )
        }
        ProblemKind::AlarmCorrupt => {
            format!("replace the member that `{kvctl} alarm list` names, and then disarm the alarm")
        }
        ProblemKind::StatesDiffer => {
            format!("do not trust the answers of node {}", output::format_ids(&problem.nodes))
        }
        ProblemKind::DiskFull => "free some space there, and it continues by itself".to_owned(),
        _ => return None,
    })
}

/// Adds the remedies for the cluster's problems to a failure.
pub fn with_remedies(global: &Global, health: &HealthReport, failure: Failure) -> Failure {
    let mut remedies: Vec<_> = health.problems.iter().filter_map(|it| remedy(global, it)).collect();
    remedies.dedup();
    remedies.into_iter().fold(failure, Failure::next)
}

/// Adds the likely causes to a failure of a cluster that is not ready: the active faults, and the
/// remedies for its problems.
pub async fn explain(global: &Global, supervisor: &SupervisorClient, failure: Failure) -> Failure {
    let faults = requests::faults(supervisor).await.unwrap_or_default();
    let health = cluster_report(supervisor).await.ok().map(|report| report.health);
    with_causes(global, &faults, health.as_ref(), failure)
}

/// Same as [`explain`], for facts that are known already.
pub fn with_causes(
    global: &Global,
    faults: &[Fault],
    health: Option<&HealthReport>,
    mut failure: Failure,
) -> Failure {
    // The operator must find the fault of a drill without help.
    let faults = faults.iter().filter(|it| !it.blind);
    let names: Vec<_> = faults.map(|fault| format!("`{fault}`")).collect();
    if !names.is_empty() {
        failure.message += &format!("\n       active faults: {}", names.join(", "));
        failure = failure.next(format!("end the faults: kvctl{} chaos heal", global.flag()));
    }
    match health {
        Some(health) => with_remedies(global, health, failure),
        None => failure,
    }
}
