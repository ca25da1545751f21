//! Verdicts on the properties in their released shape, which omits those that were not tested.

use serde::Serialize;

use kvraft_checker::History;
use kvraft_checker::judge::Subject;
use kvraft_scenario::ExpectationResult;
use kvraft_trial::properties::{self as current, PropertyResult, PropertyStatus};

/// Verdict on one property.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PropertyVerdict {
    pub name: &'static str,
    pub held: ExpectationResult,
    /// Number of keys or watched ranges that violate it or are undecided.
    pub detail: String,
}

/// Returns verdicts on the properties that the history tests.
pub fn properties(history: &History, subjects: &[Subject]) -> Vec<PropertyVerdict> {
    let released = |PropertyResult { property, name, status, detail, .. }| {
        let (held, detail) = match status {
            PropertyStatus::NotTested if property.needs().is_some() => return None,
            PropertyStatus::Held | PropertyStatus::NotTested => {
                (ExpectationResult::Yes, "no violation".to_owned())
            }
            PropertyStatus::Violated => (ExpectationResult::No, detail),
            PropertyStatus::Unknown => (ExpectationResult::Unknown, detail),
        };
        Some(PropertyVerdict { name, held, detail })
    };
    current::properties(history, &Default::default(), subjects)
        .into_iter()
        .filter_map(released)
        .collect()
}
