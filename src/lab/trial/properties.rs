//! Verdicts on the individual properties, so that a report also shows which of them held.

use std::collections::BTreeSet;

use serde::Serialize;

use super::evidence;
use super::known_bugs::{BugMatch, BugMatches};
use kvraft_checker::history::{History, KeyKind};
use kvraft_checker::judge::{Property, Subject, SubjectVerdict, Violation};
use kvraft_checker::store::Counts;

/// Maximum number of violations that are explained.
const MAX_KINDS: usize = 30;
/// Number of operations above which a violation is explained only if its property has no other.
const MAX_SHORT: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PropertyStatus {
    Held,
    Violated,
    /// The check did not finish.
    Unknown,
    /// Nothing in the history could have violated it.
    NotTested,
}

/// Verdict on one property.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PropertyResult {
    #[serde(skip)]
    pub property: Property,
    pub name: &'static str,
    pub status: PropertyStatus,
    /// Number of observations that could have violated it.
    pub evidence: u64,
    pub detail: String,
}

/// Returns the verdicts on all properties. If the search of a subject gave up, each property of its
/// kind stays undecided, unless another subject violates it.
pub fn properties(history: &History, subjects: &[Subject]) -> Vec<PropertyResult> {
    let messages = Counts::of(history);
    Property::ALL.into_iter().map(|it| verdict(history, messages, subjects, it)).collect()
}

/// Violation with its subject, and the known bug that it matches.
pub struct FoundViolation<'a> {
    /// Index of the subject.
    pub index: usize,
    pub subject: &'a Subject,
    pub violation: &'a Violation,
    pub known_bug: Option<&'a BugMatch>,
}

/// Returns all violations, in the order of their subjects.
pub fn all_violations<'a>(
    subjects: &'a [Subject],
    known: &'a BugMatches,
) -> Vec<FoundViolation<'a>> {
    let found = |(index, subject): (usize, &'a Subject)| match &subject.verdict {
        SubjectVerdict::Violated(violation) => Some(FoundViolation {
            index,
            subject,
            violation,
            known_bug: known.of_subjects.get(&index),
        }),
        _ => None,
    };
    subjects.iter().enumerate().filter_map(found).collect()
}

/// Returns the shortest violation of each kind, those of known bugs last. Violations are of one
/// kind if they concern the same property and bug, and their reasons differ only in numbers, keys
/// and values.
pub fn distinct_violations<'a>(
    subjects: &'a [Subject],
    known: &'a BugMatches,
) -> Vec<FoundViolation<'a>> {
    let mut all = all_violations(subjects, known);
    all.sort_by_key(|it| (it.known_bug.map(|bug| bug.accepted), it.violation.part.len()));
    let mut kinds = BTreeSet::new();
    let mut topics = BTreeSet::new();
    let is_new = |FoundViolation { violation, known_bug, .. }: &FoundViolation<'a>| {
        let topic = (violation.property, known_bug.map(|bug| bug.name));
        let unquoted = violation.story.why.split('`').step_by(2).flat_map(str::chars);
        let words: String = unquoted.filter(|it| it.is_alphabetic()).collect();
        (topics.insert(topic) || violation.part.len() <= MAX_SHORT) && kinds.insert((topic, words))
    };
    all.into_iter().filter(is_new).take(MAX_KINDS).collect()
}

/// True if the verdict on a subject speaks against a property, or leaves it open.
pub fn concerns(history: &History, subject: &Subject, property: Property) -> bool {
    let is_watch = matches!(history.keys[subject.keys[0]].kind, KeyKind::Watched { .. });
    match &subject.verdict {
        SubjectVerdict::Valid => false,
        SubjectVerdict::Violated(violation) => violation.property == property,
        SubjectVerdict::Unknown(_) => is_watch == (property == Property::Watches),
    }
}

fn verdict(
    history: &History,
    messages: Counts,
    subjects: &[Subject],
    property: Property,
) -> PropertyResult {
    let (violated, undecided): (Vec<_>, Vec<_>) = subjects
        .iter()
        .filter(|subject| concerns(history, subject, property))
        .partition(|subject| matches!(subject.verdict, SubjectVerdict::Violated(_)));
    let keys = |subjects: &[&Subject]| {
        let count = BTreeSet::from_iter(subjects.iter().flat_map(|subject| &subject.keys)).len();
        let noun = if property == Property::Watches { "watched range" } else { "key" };
        format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
    };
    let (evidence, unit) = evidence::count_where(property, history, messages, |_| true);
    let (status, detail) = if !violated.is_empty() {
        (PropertyStatus::Violated, format!("violated by {}", keys(&violated)))
    } else if evidence == 0 {
        (PropertyStatus::NotTested, format!("not tested: the history has no {unit}"))
    } else if !undecided.is_empty() {
        (PropertyStatus::Unknown, format!("{} could not be decided", keys(&undecided)))
    } else {
        (PropertyStatus::Held, format!("held: {} ({unit}: {evidence})", promise(property)))
    };
    PropertyResult { property, name: property.name(), status, evidence, detail }
}

pub(crate) fn promise(property: Property) -> &'static str {
    match property {
        Property::Linearizability => "no read was stale",
        Property::Durability => "no acknowledged write was lost",
        Property::Revisions => "they agreed with real time",
        Property::Transactions => "each took effect as a whole",
        Property::Leases => "keys lived as long as their lease",
        Property::Locks => "each had one holder at a time",
        Property::Watches => "each change arrived once, in order",
        _ => "it held",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::known_bugs::RECOGNISED;
    use kvraft_checker::explanation::Explanation;

    #[test]
    fn the_shortest_violation_of_each_kind_is_explained() {
        let subjects = [
            (Property::Leases, 5, "Revision 1 lost `a`."),
            (Property::Leases, 2, "Revision 22 lost `b`."),
            (Property::Leases, 3, "Another reason."),
            (Property::Leases, 80, "Not shrunk."),
            (Property::Locks, 90, "Not shrunk."),
        ];
        let subjects = subjects.map(|(property, length, why)| {
            let story = Explanation { lines: Vec::new(), why: why.to_owned(), cited: Vec::new() };
            let violation = Box::new(Violation::new(property, vec![0; length], story));
            Subject { keys: vec![0], verdict: SubjectVerdict::Violated(violation) }
        });
        let lengths = |known: &BugMatches| {
            let distinct = distinct_violations(&subjects, known);
            Vec::from_iter(distinct.iter().map(|it| it.violation.part.len()))
        };
        let mut known = BugMatches::default();
        assert_eq!(lengths(&known), [2, 3, 90]);
        // A known bug does not stand for a violation of the same kind that it fails to explain.
        known.of_subjects.insert(1, BugMatch::new(RECOGNISED[0], &Default::default()));
        assert_eq!(lengths(&known), [3, 5, 90, 2]);
    }
}
