//! Members that do not keep up with the log.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::examination::{Examination, name_of, statuses};
use crate::doctor::finding::DoctorCheck;
use kvraft_text::units::short_duration;

const NAME: &str = "lag";

/// Time in which a member must apply the entries that were committed when the command began.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Measures time and not entries, because under load each status is of another moment.
pub async fn check(examination: &Examination<'_>) -> DoctorCheck {
    let survey = match &examination.survey {
        Ok(survey) => survey,
        Err(obstacle) => return obstacle.skip(NAME),
    };
    let committed = survey.contacts().map(|it| it.status.raft_index).max().unwrap_or_default();
    let mut applied: BTreeMap<_, _> =
        survey.contacts().map(|it| (it.node().0, it.status.raft_applied_index)).collect();
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    while applied.values().any(|index| *index < committed) && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        applied.extend(statuses(survey).await.iter().map(|(id, it)| (*id, it.raft_applied_index)));
    }
    applied.retain(|_, index| *index < committed);
    if applied.is_empty() {
        return DoctorCheck::ok(NAME, format!("all that answer have applied entry {committed}"));
    }
    let describe = |(id, index): (&u64, &u64)| {
        format!("{} has applied entry {index} of {committed}", name_of(survey, *id))
    };
    let behind: Vec<_> = applied.iter().map(describe).collect();
    DoctorCheck::warn(
        NAME,
        format!("after {}, {}", short_duration(CATCH_UP_TIMEOUT), behind.join(", ")),
        "check that member's links to the leader, its disk and its CPU; restart no other member \
         until it has caught up",
    )
}
