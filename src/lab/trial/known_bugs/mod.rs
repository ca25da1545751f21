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
//! - The checker's model reports each narrow [`Form`] apart from other violations of its rule. For
//!   the bugs of watches, the form includes the circumstances: an early progress notification is
//!   followed by its events, or by the end of the watch within two seconds. Events are repeated
//!   only after a disturbance. No later read shows a skipped revision.
//! - The replicas were equal before the transaction that makes them differ.
//! - A lease ended early around a fault that deposed a leader (`leases`).
//!
//! A match changes the verdict only if it is accepted, and is reported either way.

mod leases;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::check::TrialCheck;
use super::verdict::{TrialRecording, TrialVerdict};
use kvraft_checker::judge::Subject;
use kvraft_checker::store::{Form, Verdicts};
use kvraft_etcd_client::known_bugs::{
    COMPACTED_DELETE, EARLY_PROGRESS, EXPIRED_LOCK, FAILED_TRANSACTION, FUTURE_WATCH, KnownBug,
    PAUSED_LESSOR, REPEATED_EVENTS, STALLED_LESSOR, STARVED_WATCH, Version,
};

/// Bugs that a trial can recognise.
pub const RECOGNISED: [&KnownBug; 9] = [
    &FAILED_TRANSACTION,
    &STALLED_LESSOR,
    &PAUSED_LESSOR,
    &REPEATED_EVENTS,
    &COMPACTED_DELETE,
    &EARLY_PROGRESS,
    &FUTURE_WATCH,
    &STARVED_WATCH,
    &EXPIRED_LOCK,
];

/// Returns the bug that a violation of this form shows, whatever the faults were.
pub fn bug_with(form: Form) -> Option<&'static KnownBug> {
    Some(match form {
        Form::EffectOfCompactedRead => &FAILED_TRANSACTION,
        Form::RepeatedEvent => &REPEATED_EVENTS,
        Form::MissingFirstDeletion => &COMPACTED_DELETE,
        Form::EarlyProgress => &EARLY_PROGRESS,
        Form::BeforeStart => &FUTURE_WATCH,
        Form::StarvedWatch => &STARVED_WATCH,
        Form::LockAfterExpiry => &EXPIRED_LOCK,
        Form::EarlyEnd { .. } => return None,
    })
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

/// Names the known bugs among the checker's verdicts, and leaves the `accepted` ones out of the
/// trial's.
pub fn judge(
    record: &TrialRecording,
    verdicts: &Verdicts,
    accepted: &AcceptedBugs,
) -> (TrialVerdict, BugMatches) {
    let versions = record.cluster.etcd_versions();
    let is_present = |bug: &KnownBug| versions.iter().any(|version| bug.affects(*version));

    let bug_of = |form| match form {
        Form::EarlyEnd { from, until } => {
            leases::causes(record, from..=until).find(|bug| is_present(bug))
        }
        form => bug_with(form).filter(|bug| is_present(bug)),
    };
    let forms = verdicts.forms.iter();
    let bugs = BTreeMap::from_iter(forms.filter_map(|(at, form)| Some((*at, bug_of((*form)?)?))));

    let mut matches = BugMatches::default();
    let has_diverged = bugs.values().any(|bug| **bug == FAILED_TRANSACTION);
    for (index, check) in record.checks.iter().enumerate() {
        if has_diverged && check.follows_failed_transaction {
            matches.of_checks.insert(index, BugMatch::new(&FAILED_TRANSACTION, accepted));
        }
    }
    matches
        .of_subjects
        .extend(bugs.into_iter().map(|(at, bug)| (at, BugMatch::new(bug, accepted))));

    let counted: Vec<_> =
        matches.counted_subjects(&verdicts.subjects).into_iter().cloned().collect();
    let checks: Vec<_> = matches.counted_checks(&record.checks).into_iter().cloned().collect();
    (record.verdict(&counted, &checks), matches)
}
