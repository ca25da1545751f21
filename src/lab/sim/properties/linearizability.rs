//! Linearizability: the cluster behaves like a single copy of the data (Herlihy & Wing 1990; paper
//! §8).
//!
//! Why it matters: this is all that clients can see. Every read that begins after a write was
//! acknowledged sees that write.
//!
//! There are two checks. While clients run, each response's revision is compared with the newest
//! revision that any client knew when the operation was called. It must not be older, and that of a
//! write must be newer. This check costs nothing and finds a stale read at once. After the run, a
//! search looks for an order that explains the history of each key
//! ([`linearizable`](kvraft_checker::linearizable)). The search does not rely on revisions.

use std::fmt::Display;

use super::{PropertyResult, Rule};
use kvraft_checker::linearizable::SearchVerdict;
use kvraft_checker::register::{self, History};
use kvraft_types::Revision;

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "linearizability",
    section: "paper, §8",
    says: "each operation takes effect at one moment between its call and its answer; a read sees \
           every write that was acknowledged before it began",
};

/// Maximum number of steps in the search of one history.
const BUDGET: u64 = 200_000;

/// Checks the `revision` of a response. `seen` is the newest revision returned to any client before
/// the call.
pub fn answer_is_fresh(
    what: impl Display,
    seen: Revision,
    revision: Revision,
    changes: bool,
) -> PropertyResult {
    if revision > seen || (revision == seen && !changes) {
        return Ok(());
    }
    RULE.violated(format!(
        "{what} is answered as of revision {revision}; revision {seen} had been acknowledged \
         before it was called"
    ))
}

/// Checks the history of one key. Returns false if the search exceeded its budget.
pub fn history_is_linearizable(
    key: &str,
    history: &History,
) -> Result<bool, super::PropertyViolation> {
    match register::check(history, BUDGET) {
        SearchVerdict::Linearizable => Ok(true),
        SearchVerdict::Undecided => Ok(false),
        SearchVerdict::Violated { stuck } => {
            let how = match history.get(stuck) {
                Some(operation) => format!(
                    "no order explains the {} operations on {key}: the search cannot get past \
                     {:?}, which returned {:?}",
                    history.len(),
                    operation.action,
                    operation.returned.as_ref().map(|(_, told)| told),
                ),
                None => format!("no order explains the operations on {key}"),
            };
            RULE.violated(how).map(|()| true)
        }
    }
}
