//! Evidence that a verdict needs.
//!
//! A store that refuses every write is never wrong: all keys stay absent, and every read says so.
//! Such a history is linearizable, but shows nothing. Deletes and leases do not help, because a
//! full store still accepts some of them.

use crate::history::{Call, Found, History, Operation, Outcome, TxnAction};

/// True if the call stores a value when it succeeds.
pub fn stores_value(call: &Call) -> bool {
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
/// consist of reads or of leases on purpose, so it needs no write.
pub fn why_without_evidence(history: &History) -> Option<&'static str> {
    let operations = || history.operations.iter();
    if history.operations.is_empty() {
        return Some("the history has no operations");
    }
    let has_only_failed_writes = operations().any(|it| stores_value(&it.call))
        && !has_acknowledged_write(history)
        && !operations().any(has_seen_value);
    if has_only_failed_writes {
        return Some("no write in the history was acknowledged");
    }
    let is_answered = |it: &Operation| !matches!(it.outcome, Outcome::Failed | Outcome::Unknown);
    (!operations().any(is_answered)).then_some("no operation in the history succeeded")
}
