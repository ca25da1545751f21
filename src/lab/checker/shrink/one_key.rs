//! Rules for leaving out operations from the history of one key.
//!
//! Take an order that explains the history, and remove a write from it. The state is then different
//! until the next write of a whole value. No remaining operation notices that if no remaining read
//! or cas has the removed value, or one that may have grown from it. For an append, none may have a
//! value that contains the appended piece. A remaining mismatch may notice any state. If there is
//! one, the write must begin after it, or an acknowledged write of a whole value that remains must
//! lie between the two.
//!
//! An unknown cas can be removed if nobody wrote the value that it expects, because it had no
//! effect.

use super::{IndexedOperation, Shrinkable};
use crate::linearizable::{Budget, Operation, SearchVerdict};
use crate::register::{Action, RegisterResponse, check_within};

impl Shrinkable for Action {
    type Told = RegisterResponse;

    fn check(
        history: &[Operation<Action, RegisterResponse>],
        budget: &mut Budget<'_>,
    ) -> SearchVerdict {
        check_within(history, budget)
    }

    fn looks(item: &IndexedOperation) -> bool {
        is_read_only(item)
    }

    fn is_honest(gone: &[IndexedOperation], rest: &[IndexedOperation]) -> bool {
        is_honest(gone, rest)
    }
}

fn is_read_only(item: &IndexedOperation) -> bool {
    let response = item.operation.returned.as_ref().map(|(_, response)| response);
    matches!(response, Some(RegisterResponse::Found(_) | RegisterResponse::Mismatch))
        || item.operation.action == Action::Get
}

/// Returns true if the rest can be explained whenever the rest together with `gone` can.
pub(crate) fn is_honest(gone: &[IndexedOperation], rest: &[IndexedOperation]) -> bool {
    let pieces = pieces(rest.iter());
    let mismatches: Vec<&IndexedOperation> =
        rest.iter().filter(|item| has_response(item, &RegisterResponse::Mismatch)).collect();
    gone.iter().filter(|item| !is_read_only(item)).all(|item| {
        let noticed =
            rest.iter().filter_map(needs).any(|needed| may_produce(item, needed, &pieces));
        let apart = || mismatches.iter().all(|mismatch| is_apart(item, mismatch, rest));
        (!noticed && apart()) || has_no_effect(item, gone.iter().chain(rest))
    })
}

/// Returns true if an unknown cas certainly had no effect, because nobody wrote the value that it
/// expects.
fn has_no_effect<'a>(
    item: &IndexedOperation,
    all: impl Iterator<Item = &'a IndexedOperation> + Clone,
) -> bool {
    let Action::CompareAndSwap { expected: Some(expected), .. } = &item.operation.action else {
        return false;
    };
    if item.operation.returned.is_some() {
        return false;
    }
    let pieces = pieces(all.clone());
    let mut others = all.filter(|other| other.place != item.place);
    !others.any(|o| may_produce(o, Some(expected), &pieces))
}

/// Returns all appended pieces.
fn pieces<'a>(items: impl Iterator<Item = &'a IndexedOperation>) -> Vec<&'a [u8]> {
    let piece = |item: &'a IndexedOperation| match &item.operation.action {
        Action::Append(more) => Some(&more[..]),
        _ => None,
    };
    items.filter_map(piece).collect()
}

fn has_response(item: &IndexedOperation, what: &RegisterResponse) -> bool {
    item.operation.returned.as_ref().is_some_and(|(_, response)| response == what)
}

/// Returns the value that an operation needs for its response or its effect.
fn needs(item: &IndexedOperation) -> Option<Option<&[u8]>> {
    match (&item.operation.action, &item.operation.returned) {
        (_, Some((_, RegisterResponse::Found(value)))) => Some(value.as_deref()),
        (_, Some((_, RegisterResponse::Mismatch))) => None,
        (Action::CompareAndSwap { expected, .. }, _) => Some(expected.as_deref()),
        _ => None,
    }
}

/// Returns true if a value may result from this operation's write and from appends of these pieces.
fn may_produce(item: &IndexedOperation, needed: Option<&[u8]>, pieces: &[&[u8]]) -> bool {
    let whole = match &item.operation.action {
        Action::Get => return false,
        Action::Append(more) => {
            let contains = |value: &[u8]| {
                more.is_empty() || value.windows(more.len()).any(|window| window == &more[..])
            };
            return needed.is_some_and(contains);
        }
        Action::Put(value) => Some(&value[..]),
        Action::CompareAndSwap { value, .. } => value.as_deref(),
        Action::Delete => None,
    };
    let added = needed.and_then(|needed| needed.strip_prefix(whole.unwrap_or_default()));
    let may_add = |added: &[u8]| pieces.iter().any(|piece| added.starts_with(piece));
    needed == whole || added.is_some_and(may_add)
}

/// Returns true if a write cannot come right before a mismatch, because it began later or was
/// overwritten in between.
fn is_apart(
    write: &IndexedOperation,
    mismatch: &IndexedOperation,
    rest: &[IndexedOperation],
) -> bool {
    let Some((answered, _)) = mismatch.operation.returned else { return false };
    if write.operation.called > answered {
        return true;
    }
    let Some((ended, _)) = write.operation.returned else { return false };
    let overwrites = |item: &IndexedOperation| {
        let whole = !matches!(item.operation.action, Action::Append(_)) && !is_read_only(item);
        let within = item.operation.returned.as_ref().is_some_and(|(returned, _)| {
            ended < item.operation.called && *returned < mismatch.operation.called
        });
        whole && within
    };
    rest.iter().any(overwrites)
}
