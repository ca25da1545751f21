//! Violations that match a [known bug](kvraft_etcd_client::known_bugs) of the etcd under test.
//!
//! # The problem
//! Every released etcd 3.4 and 3.5 violates some guarantee. A verdict that is always "violation"
//! tells nothing, so a user may accept the bugs that are known. But an accepted bug must not excuse
//! anything else.
//!
//! # The rule
//! A violation matches only if a member runs a version that has the bug, and the bug explains all
//! of the violation:
//!
//! - The workload `kubernetes` reports each symptom apart from other violations of its rule.
//! - The replicas were equal before the transaction that makes them differ.
//! - The keys of a lease are valid once that lease may end early (`leases`).
//!
//! A match changes the verdict only if it is accepted, and is reported either way.

mod leases;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::check::TrialCheck;
use super::final_checks::{AFTER_FAILED_TRANSACTION, EQUAL_REPLICAS};
use super::verdict::{TrialRecording, TrialResult};
use kvraft_checker::judge::{Limits, Subject};
use kvraft_checker::kubernetes::{Symptom, check_with_symptoms};
use kvraft_etcd_client::known_bugs::{
    COMPACTED_DELETE, EARLY_PROGRESS, FAILED_TRANSACTION, FUTURE_WATCH, KnownBug, PAUSED_LESSOR,
    REPEATED_EVENTS, STALLED_LESSOR, Version,
};

/// Bugs that a trial can recognise.
pub const RECOGNISED: [&KnownBug; 7] = [
    &FAILED_TRANSACTION,
    &STALLED_LESSOR,
    &PAUSED_LESSOR,
    &REPEATED_EVENTS,
    &COMPACTED_DELETE,
    &EARLY_PROGRESS,
    &FUTURE_WATCH,
];

fn bug_with(symptom: Symptom) -> &'static KnownBug {
    match symptom {
        Symptom::EffectOfCompactedRead => &FAILED_TRANSACTION,
        Symptom::RepeatedEvent => &REPEATED_EVENTS,
        Symptom::MissingFirstDeletion => &COMPACTED_DELETE,
        Symptom::EarlyProgress => &EARLY_PROGRESS,
        Symptom::BeforeStart => &FUTURE_WATCH,
    }
}

/// Names of the bugs that do not count as violations.
pub type AcceptedBugs = BTreeSet<&'static str>;

/// Known bug that a violation matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BugMatch {
    pub name: &'static str,
    pub summary: &'static str,
    /// Number of the report in etcd-io/etcd.
    pub issue: Option<u32>,
    pub fixed_in: Vec<String>,
    pub accepted: bool,
    /// Name, report, fixed versions and acceptance, for people.
    pub note: String,
}

impl BugMatch {
    pub(crate) fn new(bug: &KnownBug, accepted: &AcceptedBugs) -> BugMatch {
        let KnownBug { name, summary, issue, .. } = *bug;
        let accepted = accepted.contains(name);
        let status = if accepted { "accepted" } else { "not accepted" };
        BugMatch {
            name,
            summary,
            issue,
            fixed_in: bug.fixed_in.iter().map(Version::to_string).collect(),
            accepted,
            note: format!("known bug {name} ({}), {status}", bug.reference()),
        }
    }
}

/// Matches of a trial, by the indexes of its subjects and its checks.
#[derive(Clone, Debug, Default)]
pub struct BugMatches {
    pub of_subjects: BTreeMap<usize, BugMatch>,
    pub of_checks: BTreeMap<usize, BugMatch>,
}

impl BugMatches {
    /// Returns each bug once.
    pub fn bugs(&self) -> Vec<&BugMatch> {
        let all = self.of_subjects.values().chain(self.of_checks.values());
        BTreeMap::from_iter(all.map(|it| (it.name, it))).into_values().collect()
    }

    /// Returns the subjects that count for the verdict.
    pub fn counted_subjects<'a>(&self, all: &'a [Subject]) -> Vec<&'a Subject> {
        without_accepted(all, &self.of_subjects)
    }

    /// Returns the checks that count for the verdict.
    pub fn counted_checks<'a>(&self, all: &'a [TrialCheck]) -> Vec<&'a TrialCheck> {
        without_accepted(all, &self.of_checks)
    }
}

fn without_accepted<'a, T>(all: &'a [T], matches: &BTreeMap<usize, BugMatch>) -> Vec<&'a T> {
    let counts = |(index, _): &(usize, &T)| matches.get(index).is_none_or(|it| !it.accepted);
    all.iter().enumerate().filter(counts).map(|(_, it)| it).collect()
}

/// Returns the versions in a build such as `etcd 3.4.23, etcd 3.5.30`. kvraft's build has none.
fn etcd_versions(build: &str) -> Vec<Version> {
    let versions = build.strip_prefix("etcd ").unwrap_or_default();
    versions.split([' ', ',', '+']).filter_map(Version::parse).collect()
}

/// Same as [`TrialRecording::judge`], but names the known bugs, and leaves the `accepted` ones out
/// of the verdict.
pub fn judge(
    record: &TrialRecording,
    accepted: &AcceptedBugs,
    Limits { steps, go_on }: Limits<'_>,
) -> (TrialResult, BugMatches) {
    let log = &record.recording.kubernetes;
    let (subjects, symptoms) = check_with_symptoms(log, record.history(), Limits { steps, go_on });
    let versions = etcd_versions(&record.cluster.build);
    let is_present = |bug: &KnownBug| versions.iter().any(|version| bug.affects(*version));

    let mut bugs: BTreeMap<_, _> = symptoms.iter().map(|(at, it)| (*at, bug_with(*it))).collect();
    bugs.retain(|_, bug| is_present(bug));
    bugs.extend(leases::explain(record, &subjects, is_present, Limits { steps, go_on }));

    let mut matches = BugMatches::default();
    let has_diverged = bugs.values().any(|bug| **bug == FAILED_TRANSACTION);
    for (index, check) in record.checks.iter().enumerate() {
        let follows_it = check.detail.starts_with(AFTER_FAILED_TRANSACTION);
        if has_diverged && check.name == EQUAL_REPLICAS && follows_it {
            matches.of_checks.insert(index, BugMatch::new(&FAILED_TRANSACTION, accepted));
        }
    }
    matches
        .of_subjects
        .extend(bugs.into_iter().map(|(at, bug)| (at, BugMatch::new(bug, accepted))));

    let counted: Vec<_> = matches.counted_subjects(&subjects).into_iter().cloned().collect();
    let checks: Vec<_> = matches.counted_checks(&record.checks).into_iter().cloned().collect();
    let verdict = record.verdict(&counted, &checks);
    (TrialResult { subjects, verdict }, matches)
}
