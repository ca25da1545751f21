//! Translates an operation into steps, for all the keys that it touches or for one alone.

use bytes::Bytes;

use crate::history::{Call, Found, History, Operation, Outcome, TxnAction};
use crate::linearizable;
use crate::multi_key::{self, ALIVE, CellStep, MultiKeyOperation};
use crate::register::{Action, RegisterResponse};

/// Returns the steps and the response of an operation, or `None` if it neither had an effect nor
/// returned anything.
pub fn steps(
    operation: &Operation,
) -> Option<(Vec<CellStep>, Option<multi_key::MultiKeyResponse>)> {
    let response = match operation.outcome {
        Outcome::Failed => return None,
        Outcome::Unknown => None,
        Outcome::Mismatch => Some(multi_key::MultiKeyResponse::Mismatch),
        Outcome::Ok { .. } => Some(multi_key::MultiKeyResponse::Done),
    };
    if response.is_none() && operation.call.only_looks() {
        return None;
    }
    let cell = operation.key;
    let look = |value: Option<Bytes>| CellStep::Look { cell, value };
    let set = |value: Option<Bytes>| CellStep::Set { cell, value, lease: operation.lease };
    let alive = || look(Some(ALIVE));
    let mut steps = match &operation.call {
        Call::Watch { .. } => return None,
        Call::Read => match &operation.outcome {
            Outcome::Ok { found: Found::Value(value), .. } => vec![look(value.clone())],
            _ => return None,
        },
        Call::Write(value) => vec![set(Some(value.clone()))],
        Call::Cas { old, new } => vec![look(old.clone()), set(new.clone())],
        Call::Append(more) => {
            vec![CellStep::Append { cell, more: more.clone(), lease: operation.lease }]
        }
        Call::Delete => vec![set(None)],
        Call::Grant(_) => vec![CellStep::Set { cell, value: Some(ALIVE), lease: None }],
        Call::KeepAlive => vec![alive()],
        Call::Revoke => vec![alive(), CellStep::End { lease: cell }],
        Call::Acquire(holder) => vec![look(None), set(Some(holder.clone()))],
        Call::Release(holder) => vec![look(Some(holder.clone())), set(None)],
        Call::Txn(list) => transaction(list, &operation.outcome),
    };
    match response {
        // After a mismatch, only the expected values are informative.
        Some(multi_key::MultiKeyResponse::Mismatch) => {
            steps.retain(|step| matches!(step, CellStep::Look { .. }))
        }
        _ => {
            let lease = |lease| CellStep::Look { cell: lease, value: Some(ALIVE) };
            steps.splice(0..0, operation.lease.map(lease));
        }
    }
    Some((steps, response))
}

fn transaction(list: &[crate::history::Step], outcome: &Outcome) -> Vec<CellStep> {
    let mut found = match outcome {
        Outcome::Ok { found: Found::Values(values), .. } => values.iter(),
        _ => [].iter(),
    };
    let step = |step: &crate::history::Step| {
        let cell = step.key;
        match &step.deed {
            TxnAction::Check(value) => Some(CellStep::Look { cell, value: value.clone() }),
            TxnAction::Read => {
                found.next().map(|value| CellStep::Look { cell, value: value.clone() })
            }
            TxnAction::Write(value) => {
                Some(CellStep::Set { cell, value: Some(value.clone()), lease: None })
            }
            TxnAction::Append(more) => {
                Some(CellStep::Append { cell, more: more.clone(), lease: None })
            }
            TxnAction::Delete => Some(CellStep::Set { cell, value: None, lease: None }),
        }
    };
    list.iter().filter_map(step).collect()
}

/// Returns the position in the order that a response claims. A read at a revision comes right after
/// the change that made it.
fn witness(operation: &Operation) -> Option<u64> {
    let looks = u64::from(operation.call.only_looks());
    operation.outcome.rev().map(|rev| rev.saturating_mul(2).saturating_add(looks))
}

/// Converts an operation of a history for the search.
pub fn multi_key_operation(history: &History, index: usize) -> Option<MultiKeyOperation> {
    let operation = &history.operations[index];
    let (action, response) = steps(operation)?;
    let returned = operation.ended.zip(response).map(|(ended, response)| (ended.line, response));
    let called = operation.called.line;
    Some(linearizable::Operation { called, returned, action, witness: witness(operation) })
}

/// Error for an effect on one cell that cannot be described without the other cells.
pub struct NotSeparable;

/// Returns the part of an operation that concerns one cell, or `None` if there is none. If the
/// whole history can be explained, so can these parts.
pub fn project_to_key(
    cell: usize,
    operation: &MultiKeyOperation,
) -> Result<Option<linearizable::Operation<Action, RegisterResponse>>, NotSeparable> {
    let is_mismatch =
        matches!(operation.returned, Some((_, multi_key::MultiKeyResponse::Mismatch)));
    if is_mismatch && operation.action.len() > 1 {
        // The mismatch may concern another cell.
        return Ok(None);
    }
    let mut before: Option<Option<Bytes>> = None;
    let mut after: Option<Option<Bytes>> = None;
    let mut more: Option<Bytes> = None;
    for step in &operation.action {
        match step {
            CellStep::Look { cell: at, value } if *at == cell => match (&after, &more, &before) {
                (None, None, None) => before = Some(value.clone()),
                (Some(known), None, _) | (None, None, Some(known)) if known == value => {}
                _ => return Err(NotSeparable),
            },
            CellStep::Set { cell: at, value, .. } if *at == cell => {
                (after, more) = (Some(value.clone()), None);
            }
            CellStep::Append { cell: at, more: piece, .. } if *at == cell => {
                match (after.as_ref().or(before.as_ref()), &more) {
                    (Some(known), None) => {
                        let whole = [known.as_deref().unwrap_or_default(), piece].concat();
                        after = Some(Some(whole.into()));
                    }
                    (None, None) => more = Some(piece.clone()),
                    _ => return Err(NotSeparable),
                }
            }
            CellStep::End { lease } if *lease == cell => after = Some(None),
            _ => {}
        }
    }
    let (action, response) = match (before, after, more) {
        (None, None, None) => return Ok(None),
        (None, None, Some(more)) => (Action::Append(more), RegisterResponse::Done),
        (None, Some(Some(value)), _) => (Action::Put(value), RegisterResponse::Done),
        (None, Some(None), _) => (Action::Delete, RegisterResponse::Done),
        (Some(expected), value, None) if is_mismatch => {
            let value = value.unwrap_or_else(|| expected.clone());
            (Action::CompareAndSwap { expected, value }, RegisterResponse::Mismatch)
        }
        (Some(found), None, None) if operation.returned.is_some() => {
            (Action::Get, RegisterResponse::Found(found))
        }
        (Some(_), None, None) => return Ok(None),
        (Some(expected), Some(value), None) => {
            (Action::CompareAndSwap { expected, value }, RegisterResponse::Swapped)
        }
        (Some(_), _, Some(_)) => return Err(NotSeparable),
    };
    let returned = operation.returned.map(|(at, _)| (at, response));
    let (called, witness) = (operation.called, operation.witness);
    Ok(Some(linearizable::Operation { called, returned, action, witness }))
}
