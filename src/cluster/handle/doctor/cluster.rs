//! The check of a cluster's health, which reports its [`Diagnosis`].

use super::finding::{CheckStatus, DoctorCheck};
use kvraft_health::{HealthReport, ProblemKind};
use kvraft_supervisor::diagnosis::remedy::Store;
use kvraft_supervisor::diagnosis::{Access, Diagnosis};
use kvraft_text::advice::Kvctl;

pub const NAME: &str = "cluster";

const HEALTHY: &str = "every known member follows the leader";

pub fn check(
    diagnosis: &Diagnosis,
    kvctl: &Kvctl,
    store: Store<'_>,
    access: Access,
) -> DoctorCheck {
    match diagnosis.remedy(kvctl, store, access) {
        None => DoctorCheck::ok(NAME, HEALTHY),
        Some(it) if diagnosis.headline.accepts_writes() && !diagnosis.has_diverged() => {
            DoctorCheck::warn(NAME, diagnosis.to_string(), it)
        }
        Some(it) => DoctorCheck::fail(NAME, diagnosis.to_string(), it),
    }
}

/// Keeps `check` from counting the problems that the checks of the store report in more detail.
pub fn beside_store_checks(check: DoctorCheck, health: &HealthReport) -> DoctorCheck {
    use ProblemKind::{AlarmCorrupt, AlarmNospace, OverQuota, StatesDiffer};
    let kinds = health.problems.iter().map(|problem| problem.kind);
    match kinds
        .filter(|it| matches!(it, AlarmCorrupt | AlarmNospace | OverQuota | StatesDiffer))
        .count()
    {
        0 => check,
        count if count == health.problems.len() => DoctorCheck::ok(NAME, HEALTHY),
        _ if health.has_quorum() => DoctorCheck { verdict: CheckStatus::Warn, ..check },
        _ => check,
    }
}
