//! Members that hold different data.

use std::time::Duration;

use tokio::time::sleep;

use super::examination::{Examination, Obstacle, name_of, statuses};
use crate::doctor::finding::DoctorCheck;
use kvraft_core_api::FaultModel;
use kvraft_etcd_client::survey::{Contact, Survey};
use kvraft_etcd_client::{Client, Error, Options, Reason, Revision, pb};
use kvraft_health::{HealthReport, ProblemKind};
use kvraft_kv::protocol::etcd::unsigned;
use kvraft_text::advice::Advice;

const NAME: &str = "hashes";

const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Time limit for a hash. A member reads its whole database for it.
const HASH_TIMEOUT: Duration = Duration::from_secs(120);
/// Number of attempts to hash all members between two compactions.
const HASH_ATTEMPTS: usize = 3;

/// Result of comparing the voters' data.
pub enum Comparison {
    /// `is_complete` is false unless every voter was compared.
    Equal {
        finding: String,
        is_complete: bool,
    },
    /// `outliers` are the members that a majority contradicts. It is empty without a majority.
    Different {
        finding: String,
        outliers: Vec<u64>,
    },
    Unknown(Obstacle),
}

pub fn check(examination: &Examination<'_>, comparison: &Comparison) -> DoctorCheck {
    match (comparison, &examination.survey) {
        (Comparison::Unknown(obstacle), _) | (_, Err(obstacle)) => obstacle.skip(NAME),
        (Comparison::Equal { finding, .. }, _) => DoctorCheck::ok(NAME, finding),
        (Comparison::Different { finding, outliers }, Ok(survey)) => {
            DoctorCheck::fail(NAME, finding, replace(examination, survey, outliers))
        }
    }
}

/// The majority may be the wrong side, so every member's data is saved first.
fn replace(examination: &Examination<'_>, survey: &Survey, outliers: &[u64]) -> Advice {
    let names = Vec::from_iter(outliers.iter().map(|id| name_of(survey, *id))).join(", ");
    let text = if outliers.is_empty() {
        "no majority agrees, so replace no member until you have compared these backups".to_owned()
    } else {
        format!("replace {names}, which the majority contradicts; first save each member's data")
    };
    let save = |contact: &Contact| {
        let command = examination.cluster.kvctl.command("snapshot save");
        let file = format!("member-{:x}.db", contact.node().0);
        command.path(file).option("--node", contact.node()).words("--stale")
    };
    let runbook = if examination.cluster.is_etcd { "etcd-disasters" } else { "disagreement" };
    if survey.is_proxied {
        let text = format!("{text}, with the members themselves in --endpoints");
        return Advice::by_hand(text).with_runbook(runbook);
    }
    Advice::new(text, survey.voters().map(save)).with_runbook(runbook)
}

/// Hash of one member's keys.
struct Hash {
    id: u64,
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

pub async fn compare(examination: &Examination<'_>, health: Option<&HealthReport>) -> Comparison {
    let survey = match &examination.survey {
        Ok(survey) => survey,
        Err(obstacle) => return Comparison::Unknown(obstacle.clone()),
    };
    let voters = survey.configuration().voters.len();
    // A member that has lost the last write is at a revision up to which all hashes agree.
    let mut problems = health.iter().flat_map(|it| &it.problems);
    if let Some(problem) = problems.find(|it| it.kind == ProblemKind::StatesDiffer) {
        // The problem spares only members that agree with a quorum, but a silent one is not named.
        let agreeing = survey.voters().count().saturating_sub(problem.nodes.len());
        let is_minority = FaultModel::Crash.is_quorum(agreeing, voters);
        let outliers = problem.nodes.iter().map(|node| node.0).filter(|_| is_minority).collect();
        return Comparison::Different { finding: problem.detail.clone(), outliers };
    }
    if survey.voters().count() < 2 {
        let finding = "only one voter answers, so there is nothing to compare".to_owned();
        return Comparison::Equal { finding, is_complete: false };
    }
    for _ in 0..HASH_ATTEMPTS {
        match hash_voters(survey).await.map(|hashes| compare_hashes(&hashes, voters)) {
            Ok(Some(comparison)) => return comparison,
            Ok(None) => sleep(RETRY_DELAY).await,
            Err(error) => {
                let kvctl = examination.cluster.kvctl;
                return Comparison::Unknown(Obstacle::of_call("a member's hash", &error, kvctl));
            }
        }
    }
    Comparison::Unknown(Obstacle {
        why: "the members differ in their versions or compactions, or one is far behind".to_owned(),
        advice: "run the command again when all have the same version and have caught up".into(),
    })
}

/// Hashes the voters at the newest revision that all of them have.
async fn hash_voters(survey: &Survey) -> Result<Vec<Hash>, Error> {
    let statuses = statuses(survey).await;
    let voters = statuses.values().filter(|it| !it.is_learner);
    let common = voters.filter_map(|it| Some(it.header?.revision)).min().unwrap_or_default();
    let ask = async |client: &Client| {
        let options =
            Options::default().with_timeout(HASH_TIMEOUT).with_attempt_timeout(HASH_TIMEOUT);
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
        Ok(Hash { id, member: name_of(survey, id), value: answer.hash, basis })
    };
    answers.into_iter().map(hash).collect()
}

/// Returns `None` if the hashes show neither that the data is equal nor that it differs.
fn compare_hashes(hashes: &[Hash], voters: usize) -> Option<Comparison> {
    let [first, _, ..] = hashes else { return None };
    let revision = first.basis.revision;
    if hashes.iter().all(|it| it.value == first.value && it.basis.revision == revision) {
        let count = hashes.len();
        let finding = format!("{count} voters have {:08x} at revision {revision}", first.value);
        return Some(Comparison::Equal { finding, is_complete: count == voters });
    }
    let differs =
        |one: &&Hash| hashes.iter().any(|it| it.basis == one.basis && it.value != one.value);
    let basis = &hashes.iter().find(differs)?.basis;
    let comparable = Vec::from_iter(hashes.iter().filter(|it| it.basis == *basis));
    let each = comparable.iter().map(|it| format!("{} has {:08x}", it.member, it.value));
    let each = Vec::from_iter(each).join(", ");
    let finding = format!("the data differs at revision {}: {each}", basis.revision);
    let holders = |value| comparable.iter().filter(|it| it.value == value).count();
    let majority =
        comparable.iter().find(|hash| FaultModel::Crash.is_quorum(holders(hash.value), voters));
    let outliers = comparable.iter().filter(|it| majority.is_some_and(|of| it.value != of.value));
    Some(Comparison::Different { finding, outliers: outliers.map(|it| it.id).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares three voters, of which these have answered with a hash, a compaction and a version.
    fn compared(members: &[(u32, i64, &str)]) -> Option<Comparison> {
        let hash = |(id, &(value, compacted, version)): (u64, &(u32, i64, &str))| {
            let basis = Basis { revision: 9, compacted, version: version.to_owned() };
            Hash { id, member: String::new(), value, basis }
        };
        compare_hashes(&Vec::from_iter((1..).zip(members).map(hash)), 3)
    }

    fn outliers(members: &[(u32, i64, &str)]) -> Vec<u64> {
        match compared(members) {
            Some(Comparison::Different { outliers, .. }) => outliers,
            _ => panic!("no difference was found"),
        }
    }

    #[test]
    fn different_hashes_prove_damage_only_on_the_same_basis() {
        let equal = compared(&[(1, 5, "old"), (1, 5, "new")]);
        assert!(matches!(equal, Some(Comparison::Equal { is_complete: false, .. })));
        assert!(compared(&[(1, 5, "old"), (2, 5, "new")]).is_none());
        assert!(compared(&[(1, 5, "new"), (2, 7, "new")]).is_none());
    }

    #[test]
    fn only_a_majority_of_all_voters_can_contradict_a_member() {
        assert_eq!(outliers(&[(1, 7, "new"), (2, 7, "new"), (1, 7, "new")]), [2]);
        assert_eq!(outliers(&[(1, 5, "new"), (2, 7, "new"), (3, 7, "new")]), [0; 0]);
        assert_eq!(outliers(&[(1, 7, "new"), (2, 7, "new")]), [0; 0]);
    }
}
