//! The diagnosis of a cluster, as a warning or as part of a failure.

use crate::Global;
use crate::failure::{Cause, Failure, explanation};
use crate::output;
use kvraft_health::{HealthReport, ProblemKind};
use kvraft_supervisor::diagnosis::Diagnosis;
use kvraft_text::advice::Advice;

/// Prints the diagnosis and its remedy, unless the cluster is healthy.
pub fn warn(global: &Global, diagnosis: &Diagnosis) {
    warn_with(diagnosis, global.cluster().remedy(diagnosis));
}

pub fn warn_with(diagnosis: &Diagnosis, remedy: Option<Advice>) {
    if let Some(remedy) = remedy {
        output::warn(diagnosis.lines().join("\n         "));
        output::hint(remedy);
    }
}

/// Returns the word for the nodes that a status counts. Others may run unseen.
pub fn word_for_running(health: &HealthReport) -> &'static str {
    if health.has(ProblemKind::Unreachable) { "answering" } else { "running" }
}

/// Adds the diagnosis to the failure of a trial, whose cluster may be gone when the command ends.
pub async fn explain(global: &Global, failure: Failure) -> Failure {
    explanation::add(global, failure.caused_by(Cause::Unready)).await
}
