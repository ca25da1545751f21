//! Problems of a cluster's health in words, with the next step for each.

use crate::Global;
use crate::failure::Failure;
use crate::output;
use kvraft_chaos::Fault;
use kvraft_control::health::cluster_report;
use kvraft_control::{SupervisorClient, requests};
use kvraft_doctor::remedy::{self, Store};
use kvraft_health::{HealthReport, ProblemKind};

/// Warns about the problems that the nodes' states and roles do not show, and names the longest
/// of the timeouts that have grown.
pub fn warn(global: &Global, health: &HealthReport) {
    warn_of(global, global.cluster().store(), health);
}

/// Same as [`warn`], for a store about which more is known.
pub fn warn_of(global: &Global, store: Store<'_>, health: &HealthReport) {
    for problem in health.problems.iter().filter(|problem| problem.kind.label().is_some()) {
        output::warn(&problem.detail);
        if let Some(remedy) = remedy::of_problem(&global.kvctl(), store, health, problem) {
            output::hint(remedy.to_string());
        }
    }
    match health.grown_timeouts.first() {
        Some(longest) if longest.is_at_limit() => output::warn(longest.to_string()),
        Some(longest) => output::note(longest.to_string()),
        None => {}
    }
}

/// Returns the word for the nodes that a status counts. Others may run unseen.
pub fn word_for_running(health: &HealthReport) -> &'static str {
    if health.has(ProblemKind::Unreachable) { "answering" } else { "running" }
}

/// Adds the likely causes to a failure of a cluster that is not ready: the active faults, and the
/// remedies for its problems.
pub async fn explain(global: &Global, supervisor: &SupervisorClient, failure: Failure) -> Failure {
    let faults = requests::faults(supervisor).await.unwrap_or_default();
    let health = cluster_report(supervisor).await.ok().map(|report| report.health);
    with_causes(global, global.cluster().store(), &faults, health.as_ref(), failure)
}

/// Same as [`explain`], for facts that are known already.
pub fn with_causes(
    global: &Global,
    store: Store<'_>,
    faults: &[Fault],
    health: Option<&HealthReport>,
    mut failure: Failure,
) -> Failure {
    // The operator must find the fault of a drill without help.
    let faults = faults.iter().filter(|it| !it.blind);
    let names: Vec<_> = faults.map(|fault| format!("`{fault}`")).collect();
    if !names.is_empty() {
        failure.message += &format!("\n       active faults: {}", names.join(", "));
        failure = failure.suggest("end the faults", global.command("chaos heal"));
    }
    let Some(health) = health else { return failure };
    let remedy = |problem| remedy::of_problem(&global.kvctl(), store, health, problem);
    let mut remedies = Vec::from_iter(health.problems.iter().filter_map(remedy));
    remedies.dedup();
    remedies.into_iter().fold(failure, Failure::next)
}
