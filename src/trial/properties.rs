//! Verdicts on the individual properties, so that a report also shows which of them held.

use serde::Serialize;

use kvraft_checker::history::{History, KeyKind};
use kvraft_checker::judge::{Property, Subject, SubjectVerdict};
use kvraft_scenario::ExpectationResult;

/// Verdict on one property.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PropertyVerdict {
    pub name: &'static str,
    pub held: ExpectationResult,
    /// Number of keys or watched ranges behind the verdict.
    pub detail: String,
}

/// Returns verdicts on the properties that the history tests. If the search of a subject gave up,
/// each property of its kind stays undecided, unless another subject violates it.
pub fn properties(history: &History, subjects: &[Subject]) -> Vec<PropertyVerdict> {
    let counts = history.counts();
    let is_tested = |property: &Property| {
        property.needs().is_none_or(|function| counts.iter().any(|count| count.f == function))
    };
    Property::ALL.into_iter().filter(is_tested).map(|it| verdict(history, subjects, it)).collect()
}

fn verdict(history: &History, subjects: &[Subject], property: Property) -> PropertyVerdict {
    let of_watches = property == Property::Watches;
    let count = |is: &dyn Fn(&SubjectVerdict) -> bool| -> usize {
        let about = subjects.iter().filter(|subject| {
            let kind = history.keys[subject.keys[0]].kind;
            matches!(kind, KeyKind::Watched { .. }) == of_watches && is(&subject.verdict)
        });
        about.map(|subject| subject.keys.len()).sum()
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
        (0, 0) => (ExpectationResult::Yes, format!("{} checked", noun(count(&|_| true)))),
        (0, undecided) => {
            (ExpectationResult::Unknown, format!("{} could not be decided", noun(undecided)))
        }
        (violated, _) => (ExpectationResult::No, format!("violated by {}", noun(violated))),
    };
    PropertyVerdict { name: property.name(), held, detail }
}
