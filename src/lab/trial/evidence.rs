//! Evidence that a verdict needs.
//!
//! A store that refuses every write is never wrong: all keys stay absent, and every read says so.
//! Such a history is linearizable, but shows nothing. Deletes and leases do not help, because a
//! full store still accepts some of them.

use crate::check::{TrialCheck, Unmet};
use kvraft_checker::history::{Call, Found, History, Operation, Outcome, TxnAction};

/// True if the call stores a value when it succeeds.
fn stores_value(call: &Call) -> bool {
    match call {
        Call::Write(_) | Call::Append(_) | Call::Acquire(_) => true,
        Call::Cas { new, .. } => new.is_some(),
        Call::Txn(steps) => {
            steps.iter().any(|it| matches!(it.deed, TxnAction::Write(_) | TxnAction::Append(_)))
        }
        _ => false,
    }
}

fn has_seen_value(operation: &Operation) -> bool {
    let Outcome::Ok { found, .. } = &operation.outcome else { return false };
    match found {
        Found::Value(value) => value.is_some(),
        Found::Values(values) => values.iter().any(Option::is_some),
        Found::Changes { changes, .. } => !changes.is_empty(),
        Found::Nothing | Found::Life(_) => false,
    }
}

pub fn has_acknowledged_write(history: &History) -> bool {
    history.operations.iter().any(|it| stores_value(&it.call) && it.outcome.is_ok())
}

/// Returns the reason why a history from any source shows nothing, if it does not. A history may
/// consist of reads or of leases on purpose, so only writes that all failed count against it.
pub fn why_without_evidence(history: &History) -> Option<&'static str> {
    let operations = || history.operations.iter();
    if history.operations.is_empty() {
        return Some("the history has no operations");
    }
    let has_only_failed_writes = operations().any(|it| stores_value(&it.call))
        && !has_acknowledged_write(history)
        && !operations().any(has_seen_value);
    has_only_failed_writes.then_some("no write in the history was acknowledged")
}

/// Outcomes of a trial's writes.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteCounts {
    sent: u64,
    acknowledged: u64,
    last_error: Option<String>,
}

impl WriteCounts {
    pub fn record(&mut self, call: &Call, outcome: &Outcome, error: Option<&str>) {
        if !stores_value(call) {
            return;
        }
        self.sent += 1;
        self.acknowledged += u64::from(outcome.is_ok());
        if let Some(error) = error {
            self.last_error = Some(error.to_owned());
        }
    }

    pub fn check(&self) -> TrialCheck {
        let WriteCounts { sent, acknowledged, last_error } = self;
        let unseen = |why: String| Err(Unmet::Unseen(format!("{why}, so the run shows nothing")));
        let seen = match (sent, acknowledged, last_error) {
            (0, ..) => unseen("no client sent a write".to_owned()),
            (_, 0, None) => unseen(format!("none of {sent} writes was acknowledged")),
            (_, 0, Some(error)) => {
                unseen(format!("none of {sent} writes was acknowledged (the last error: {error})"))
            }
            _ => Ok(format!("{acknowledged} of {sent} writes were acknowledged")),
        };
        TrialCheck::new("writes", seen)
    }
}
