//! Recognises contradictions that show nothing but the loss of an acknowledged write.

use bytes::Bytes;

use crate::history::{Call, Found, History, Operation, Outcome, TxnAction};
use crate::register::{Action, RegisterResponse};
use crate::shrink::IndexedOperation;

/// Returns true if a contradiction about one key shows that a write was acknowledged, but is
/// missing from later reads.
pub fn is_lost(
    history: &History,
    key: usize,
    indexes: &[usize],
    part: &[IndexedOperation],
) -> bool {
    let [writes @ .., last] = part else { return false };
    let (Some(lost), Some((read_at, RegisterResponse::Found(read)))) =
        (writes.last(), &last.operation.returned)
    else {
        return false;
    };
    let acknowledged = |item: &IndexedOperation| {
        matches!(&item.operation.returned,
            Some((at, RegisterResponse::Done | RegisterResponse::Swapped))
            if *at < last.operation.called)
    };
    let was_there =
        read.is_none() || writes.iter().any(|item| shows(&item.operation.action, read, true));
    if !writes.iter().all(acknowledged) || !was_there {
        return false;
    }
    if let Some(has_gone_back) = has_store_gone_back(history, lost.place, last.place) {
        return has_gone_back;
    }
    // If an operation sees the write later, it was never lost, and the read was stale.
    let seen_later = indexes.iter().map(|index| &history.operations[*index]).any(|operation| {
        let is_later = operation.ended.is_some_and(|ended| ended.line > *read_at);
        is_later && found(operation, key).iter().any(|it| shows(&lost.operation.action, it, false))
    });
    // If another write happened in between, the value may only have been overwritten.
    let meanwhile = |index: &usize| {
        let operation = &history.operations[*index];
        operation.outcome.is_ok()
            && changes(operation, key)
            && operation.called.line < *read_at
            && operation.ended.is_some_and(|ended| ended.line > lost.operation.called)
    };
    let in_violation = |index: &usize| part.iter().any(|item| item.place == *index);
    let disturbed = indexes.iter().any(|index| meanwhile(index) && !in_violation(index));
    !seen_later && !disturbed
}

/// Tells a lost write from a stale read by the revisions of later writes: only a store that has
/// lost the write uses its revision again. Returns `None` if the revisions do not tell.
fn has_store_gone_back(history: &History, write: usize, read: usize) -> Option<bool> {
    let later = history.operations.get(write..)?;
    let write = later.first()?;
    let read = history.operations.get(read)?;
    let revision = write.outcome.rev()?;
    let is_put = |it: &&Operation| {
        matches!(it.call, Call::Write(_) | Call::Append(_) | Call::Cas { new: Some(_), .. })
    };
    for put in later.iter().filter(is_put).filter(|it| Some(it.called) > write.ended) {
        match put.outcome.rev() {
            Some(reused) if reused <= revision => return Some(true),
            Some(_) if Some(put.called) > read.ended => {
                return (read.outcome.rev()? < revision).then_some(false);
            }
            _ => {}
        }
    }
    None
}

/// Returns the values that an operation read from a key.
fn found(operation: &Operation, key: usize) -> Vec<&Option<Bytes>> {
    match (&operation.call, &operation.outcome) {
        (Call::Read, Outcome::Ok { found: Found::Value(value), .. }) if operation.key == key => {
            vec![value]
        }
        (Call::Txn(steps), Outcome::Ok { found: Found::Values(values), .. }) => {
            let reads = steps.iter().filter(|step| step.deed == TxnAction::Read).zip(values);
            reads.filter(|(step, _)| step.key == key).map(|(_, value)| value).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns true if the operation may change the key.
fn changes(operation: &Operation, key: usize) -> bool {
    match &operation.call {
        Call::Txn(steps) => steps.iter().any(|step| {
            step.key == key && !matches!(step.deed, TxnAction::Check(_) | TxnAction::Read)
        }),
        call => operation.key == key && !call.only_looks(),
    }
}

/// Returns true if a value shows that a write took effect; with `only`, that nothing was appended
/// after it.
fn shows(action: &Action, found: &Option<Bytes>, only: bool) -> bool {
    let begins = |whole: &Bytes| match found {
        Some(found) if only => found == whole,
        Some(found) => found.starts_with(whole),
        None => false,
    };
    match action {
        Action::Get => false,
        Action::Put(value) | Action::CompareAndSwap { value: Some(value), .. } => begins(value),
        Action::Delete | Action::CompareAndSwap { value: None, .. } => found.is_none(),
        // An empty append leaves no trace.
        Action::Append(more) => {
            let mut pieces = found.iter().flat_map(|found| found.windows(more.len().max(1)));
            !only && pieces.any(|piece| piece == more)
        }
    }
}
