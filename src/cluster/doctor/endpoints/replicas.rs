//! Whether the members keep up with the log, and hold the same data.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::examination::{Examination, Obstacle, name_of};
use crate::finding::DoctorCheck;
use kvraft_etcd_client::survey::Survey;
use kvraft_etcd_client::{Client, Error, Options, Reason, Revision, pb};
use kvraft_health::{HealthReport, ProblemKind};
use kvraft_protocol::etcd::unsigned;
use kvraft_text::units::short_duration;

const LAG: &str = "lag";
const HASHES: &str = "hashes";

/// Time in which a member must apply the entries that were committed when the command began.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time limit for a hash. A member reads its whole database for it.
const HASH_TIMEOUT: Duration = Duration::from_secs(120);
/// Number of attempts to hash all members between two compactions.
const HASH_ATTEMPTS: usize = 3;

const REPLACE: &str = "take a backup of each member (kvctl snapshot save --node), and then replace \
                       the one that differs from the majority";

pub async fn check(
    examination: &Examination<'_>,
    health: Option<&HealthReport>,
) -> [DoctorCheck; 2] {
    let survey = match &examination.survey {
        Ok(survey) => survey,
        Err(obstacle) => return [obstacle.skip(LAG), obstacle.skip(HASHES)],
    };
    let lag = check_lag(survey).await;
    // A member that has lost the last write is at a revision up to which all hashes agree.
    let mut problems = health.iter().flat_map(|it| &it.problems);
    let hashes = match problems.find(|it| it.kind == ProblemKind::StatesDiffer) {
        Some(problem) => DoctorCheck::fail(HASHES, &problem.detail, REPLACE),
        None => check_hashes(survey).await,
    };
    [lag, hashes]
}

/// Returns the current status of each member that still answers, by its ID.
async fn statuses(survey: &Survey) -> BTreeMap<u64, pb::StatusResponse> {
    let ask = async |client: &Client| client.status().await;
    let answers = survey.ask_each(survey.contacts(), ask, |it| Some(it.header?.member_id)).await;
    answers.into_iter().filter_map(|(id, answer)| Some((id, answer.ok()?))).collect()
}

/// Measures time and not entries, because under load each status is of another moment.
async fn check_lag(survey: &Survey) -> DoctorCheck {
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
        return DoctorCheck::ok(LAG, format!("all that answer have applied entry {committed}"));
    }
    let describe = |(id, index): (&u64, &u64)| {
        format!("{} has applied entry {index} of {committed}", name_of(survey, *id))
    };
    let behind: Vec<_> = applied.iter().map(describe).collect();
    DoctorCheck::warn(
        LAG,
        format!("after {}, {}", short_duration(CATCH_UP_TIMEOUT), behind.join(", ")),
        "check that member's links to the leader, its disk and its CPU; restart no other member \
         until it has caught up",
    )
}

/// Hash of one member's keys.
struct Hash {
    member: String,
    value: u32,
    basis: Basis,
}

/// Conditions under which equal data has equal hashes. A hash covers the history since the last
/// compaction, and versions of etcd differ in what a compaction keeps.
#[derive(PartialEq, Eq)]
struct Basis {
    revision: i64,
    compacted: i64,
    version: String,
}

async fn check_hashes(survey: &Survey) -> DoctorCheck {
    if survey.voters().count() < 2 {
        return DoctorCheck::ok(HASHES, "only one voter answers, so there is nothing to compare");
    }
    for _ in 0..HASH_ATTEMPTS {
        match hash_voters(survey).await.map(|hashes| compare(&hashes)) {
            Ok(Some(check)) => return check,
            Ok(None) => sleep(POLL_INTERVAL).await,
            Err(error) => return Obstacle::of_call("a member's hash", &error).skip(HASHES),
        }
    }
    DoctorCheck::warn(
        HASHES,
        "not checked: the members differ in their versions or compactions, or one is far behind",
        "run the command again when all have the same version and have caught up",
    )
}

/// Hashes the voters at the newest revision that all of them have.
async fn hash_voters(survey: &Survey) -> Result<Vec<Hash>, Error> {
    let statuses = statuses(survey).await;
    let voters = statuses.values().filter(|it| !it.is_learner);
    let common = voters.filter_map(|it| Some(it.header?.revision)).min().unwrap_or_default();
    let ask = async |client: &Client| {
        let options = Options { timeout: HASH_TIMEOUT, attempt_timeout: HASH_TIMEOUT };
        let client = client.with_options(options);
        match client.hash_kv(Revision(unsigned(common))).await {
            // etcd also refuses the revision of the compaction itself, which may be its newest.
            Err(error) if Reason::Compacted.caused(&error) => {
                let answer = client.hash_kv(Revision(0)).await?;
                Ok((answer.header.unwrap_or_default().revision, answer))
            }
            answer => answer.map(|answer| (common, answer)),
        }
    };
    let answering = survey.voters().filter(|it| statuses.contains_key(&it.node().0));
    let answers = survey.ask_each(answering, ask, |(_, it)| Some(it.header?.member_id)).await;
    let hash = |(id, answer): (u64, Result<(i64, pb::HashKvResponse), Error>)| {
        let (revision, answer) = answer?;
        let version = statuses.get(&id).map(|it| it.version.clone()).unwrap_or_default();
        let basis = Basis { revision, compacted: answer.compact_revision, version };
        Ok(Hash { member: name_of(survey, id), value: answer.hash, basis })
    };
    answers.into_iter().map(hash).collect()
}

/// Returns `None` if the hashes show neither that the data is equal nor that it differs.
fn compare(hashes: &[Hash]) -> Option<DoctorCheck> {
    let [first, _, ..] = hashes else { return None };
    let revision = first.basis.revision;
    if hashes.iter().all(|it| it.value == first.value && it.basis.revision == revision) {
        let count = hashes.len();
        let finding = format!("{count} voters have {:08x} at revision {revision}", first.value);
        return Some(DoctorCheck::ok(HASHES, finding));
    }
    let differs =
        |one: &&Hash| hashes.iter().any(|it| it.basis == one.basis && it.value != one.value);
    let basis = &hashes.iter().find(differs)?.basis;
    let comparable = hashes.iter().filter(|it| it.basis == *basis);
    let each: Vec<_> = comparable.map(|it| format!("{} has {:08x}", it.member, it.value)).collect();
    let finding = format!("the data differs at revision {}: {}", basis.revision, each.join(", "));
    Some(DoctorCheck::fail(HASHES, finding, REPLACE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckStatus;

    #[test]
    fn different_hashes_prove_damage_only_on_the_same_basis() {
        let verdict = |members: &[(u32, i64, &str)]| {
            let hash = |&(value, compacted, version): &(u32, i64, &str)| {
                let basis = Basis { revision: 9, compacted, version: version.to_owned() };
                Hash { member: String::new(), value, basis }
            };
            compare(&Vec::from_iter(members.iter().map(hash))).map(|it| it.verdict)
        };
        assert_eq!(verdict(&[(1, 5, "old"), (1, 5, "new")]), Some(CheckStatus::Ok));
        assert_eq!(verdict(&[(1, 5, "old"), (2, 5, "new")]), None);
        assert_eq!(verdict(&[(1, 5, "new"), (2, 7, "new")]), None);
        assert_eq!(
            verdict(&[(1, 5, "new"), (2, 7, "new"), (3, 7, "new")]),
            Some(CheckStatus::Fail)
        );
    }
}
