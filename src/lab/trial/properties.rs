//! Verdicts on the individual properties, so that a report also shows which of them held.

use std::collections::BTreeSet;

use serde::Serialize;

use super::known_bugs::{BugMatch, BugMatches};
use kvraft_checker::history::{History, KeyKind};
use kvraft_checker::judge::{Property, Subject, SubjectVerdict, Violation};
use kvraft_scenario::ExpectationResult;

/// Maximum number of violations that are explained.
const MAX_KINDS: usize = 30;
/// Number of operations above which a violation is explained only if its property has no other.
const MAX_SHORT: usize = 20;

/// Verdict on one property.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PropertyVerdict {
    pub name: &'static str,
    pub held: ExpectationResult,
    /// Number of keys or watched ranges that violate it or are undecided.
    pub detail: String,
}

/// Returns verdicts on the properties that the history tests. If the search of a subject gave up,
/// each property of its kind stays undecided, unless another subject violates it.
pub fn properties(history: &History, subjects: &[Subject]) -> Vec<PropertyVerdict> {
    tested(history, subjects).into_iter().map(|it| verdict(history, subjects, it)).collect()
}

/// Returns the properties that the history has operations for, or that are violated.
pub fn tested(history: &History, subjects: &[Subject]) -> Vec<Property> {
    let counts = history.counts();
    let is_tested = |property: &Property| {
        property.needs().is_none_or(|function| counts.iter().any(|count| count.f == function))
            || violations(subjects).any(|(_, it)| it.property == *property)
    };
    Property::ALL.into_iter().filter(is_tested).collect()
}

fn violations(subjects: &[Subject]) -> impl Iterator<Item = (&Subject, &Violation)> {
    subjects.iter().filter_map(|subject| match &subject.verdict {
        SubjectVerdict::Violated(violation) => Some((subject, &**violation)),
        _ => None,
    })
}

/// Violation with its subject, and the known bug that it matches.
pub struct FoundViolation<'a> {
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
        SubjectVerdict::Violated(violation) => {
            Some(FoundViolation { subject, violation, known_bug: known.of_subjects.get(&index) })
        }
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

fn verdict(history: &History, subjects: &[Subject], property: Property) -> PropertyVerdict {
    let of_watches = property == Property::Watches;
    let count = |is: &dyn Fn(&SubjectVerdict) -> bool| -> usize {
        let about = subjects.iter().filter(|subject| {
            let kind = history.keys[subject.keys[0]].kind;
            matches!(kind, KeyKind::Watched { .. }) == of_watches && is(&subject.verdict)
        });
        about.flat_map(|subject| &subject.keys).collect::<BTreeSet<_>>().len()
    };
    let noun = |count| match (of_watches, count) {
        (true, 1) => "1 watched range".to_owned(),
        (true, count) => format!("{count} watched ranges"),
        (false, 1) => "1 key".to_owned(),
        (false, count) => format!("{count} keys"),
    };
    let violates = |it: &SubjectVerdict| match it {
        SubjectVerdict::Violated(found) => found.property == property,
        _ => false,
    };
    let violated = count(&violates);
    let undecided = count(&|it| matches!(it, SubjectVerdict::Unknown(_)));
    let (held, detail) = match (violated, undecided) {
        (0, 0) => (ExpectationResult::Yes, "no violation".to_owned()),
        (0, undecided) => {
            (ExpectationResult::Unknown, format!("{} could not be decided", noun(undecided)))
        }
        (violated, _) => (ExpectationResult::No, format!("violated by {}", noun(violated))),
    };
    PropertyVerdict { name: property.name(), held, detail }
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
            let story = Explanation { lines: Vec::new(), why: why.to_owned() };
            let violation = Box::new(Violation { property, part: vec![0; length], story });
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
