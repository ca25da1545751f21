//! Alarms, which block writes.

use super::examination::Examination;
use super::hashes::Comparison;
use crate::doctor::finding::DoctorCheck;
use kvraft_etcd_client::condition::alarms_in;
use kvraft_health::{Alarm, HealthReport, ProblemKind};
use kvraft_supervisor::diagnosis::remedy;
use kvraft_text::advice::Advice;

const NAME: &str = "alarms";

pub fn check(
    examination: &Examination<'_>,
    health: Option<&HealthReport>,
    comparison: &Comparison,
) -> DoctorCheck {
    let mut alarms = match &examination.survey {
        Ok(survey) => {
            // A member that lags may not have seen an alarm raised or cleared.
            let newest = survey.contacts().max_by_key(|it| it.status.raft_applied_index);
            alarms_in(&newest.map(|it| it.status.errors.concat()).unwrap_or_default())
        }
        Err(_) if health.is_some() => Default::default(),
        Err(obstacle) => return obstacle.skip(NAME),
    };
    let has = |kind| health.is_some_and(|health| health.has(kind));
    alarms.extend(has(ProblemKind::AlarmNospace).then_some(Alarm::NoSpace));
    alarms.extend(has(ProblemKind::AlarmCorrupt).then_some(Alarm::Corrupt));
    let describe = |alarm: &Alarm| match alarm {
        Alarm::NoSpace => "NOSPACE is raised, so every put is refused",
        Alarm::Corrupt => "CORRUPT is raised, so every write is refused",
    };
    let finding = Vec::from_iter(alarms.iter().map(describe)).join("; ");
    // The remedy for NOSPACE would clear CORRUPT too.
    if alarms.contains(&Alarm::Corrupt) {
        DoctorCheck::fail(NAME, finding, of_corruption(examination, comparison))
    } else if alarms.contains(&Alarm::NoSpace) {
        let advice = remedy::free_space(examination.cluster.kvctl, examination.store());
        DoctorCheck::fail(NAME, finding, advice)
    } else {
        DoctorCheck::ok(NAME, "none")
    }
}

/// Before etcd 3.6, the alarm names no member. Only the hashes show which one is damaged.
fn of_corruption(examination: &Examination<'_>, comparison: &Comparison) -> Advice {
    match comparison {
        Comparison::Equal { is_complete: true, .. } => Advice::run(
            "all voters have the same data now, so clear the alarm",
            examination.cluster.kvctl.command("alarm disarm"),
        ),
        Comparison::Different { .. } => {
            "follow the advice of the check `hashes`, and keep the alarm until that passes".into()
        }
        Comparison::Equal { .. } | Comparison::Unknown(_) => {
            let text = "keep the alarm until the check `hashes` has compared every voter, or until \
                        you have compared the data with a backup";
            Advice::by_hand(text)
        }
    }
}
