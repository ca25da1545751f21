//! Finds the smallest contradictory part of a history.
//!
//! # The problem
//! Leaving out operations is easy, but usually misleading: without the write of `a`, the read of
//! `a` becomes a contradiction that never happened. A part is *honest* if it can contradict itself
//! only if the whole history does.
//!
//! # The rule
//! 1. *Beginnings.* If a history can be explained, so can each beginning of it, with the operations
//!    in progress at the cut as unknown. A binary search finds the shortest contradictory
//!    beginning.
//! 2. *Reads and mismatches* can be removed: an order that explains all responses also explains
//!    fewer of them.
//! 3. *Writes* can be removed if no remaining operation notices. That depends on the actions
//!    ([`one_key`], [`multi_key`]).
//!
//! Operations are removed in halves, quarters and so on, as long as the rest is a violation. That
//! takes too long for a long history, so its part is first built up from the wrong response
//! (`neighbourhood`).

pub mod multi_key;
mod neighbourhood;
pub mod one_key;

#[cfg(test)]
pub(super) use self::one_key::is_honest;
use super::linearizable::{Budget, Operation, SearchVerdict};
use super::register::Action;

/// Operation with its index in the history.
#[derive(Clone, Debug)]
pub struct IndexedOperation<A: Shrinkable = Action> {
    pub place: usize,
    pub operation: Operation<A, A::Told>,
}

/// Rules for leaving out operations with this type of action.
pub trait Shrinkable: Clone {
    type Told: Clone;

    /// Checks the remaining operations.
    fn check(history: &[Operation<Self, Self::Told>], budget: &mut Budget<'_>) -> SearchVerdict
    where
        Self: Sized;

    /// Returns true if an operation changes nothing.
    fn looks(item: &IndexedOperation<Self>) -> bool
    where
        Self: Sized;

    /// Returns true if the rest can be explained whenever the rest together with `gone` can.
    fn is_honest(gone: &[IndexedOperation<Self>], rest: &[IndexedOperation<Self>]) -> bool
    where
        Self: Sized;
}

/// Maximum number of attempts.
const MAX_TRIES: u32 = 5_000;
/// Maximum number of search steps in each attempt, in addition to those for each operation.
const MAX_STEPS: u64 = 200_000;
const STEPS_PER_OPERATION: u64 = 4;
/// Number of operations from which a history counts as long.
const LONG: usize = 1_000;
/// Maximum number of operations for removing them in halves, which takes quadratic time.
const MAX_HALVED: usize = 20_000;

/// Shrinks a violation. If `go_on` stops the work early, the result is larger.
pub fn shrink<A: Shrinkable>(
    items: Vec<IndexedOperation<A>>,
    go_on: &mut dyn FnMut(u64) -> bool,
) -> Vec<IndexedOperation<A>> {
    let mut shrinker = HistoryShrinker { tries: MAX_TRIES, go_on };
    let items = if items.len() < LONG { items } else { shrinker.shorten(items) };
    if items.len() > MAX_HALVED {
        return items;
    }
    let mut items = shrinker.shortest_prefix(items);
    loop {
        let before = items.len();
        items = shrinker.drop_all(items, A::looks);
        items = shrinker.drop_all(items, |_| true);
        if items.len() == before {
            return items;
        }
    }
}

struct HistoryShrinker<'a> {
    tries: u32,
    go_on: &'a mut dyn FnMut(u64) -> bool,
}

impl HistoryShrinker<'_> {
    /// Returns the index of the operation that the search cannot explain, if there is a violation.
    fn stuck_at<A: Shrinkable>(&mut self, items: &[IndexedOperation<A>]) -> Option<usize> {
        if self.tries == 0 || !(self.go_on)(0) {
            return None;
        }
        self.tries -= 1;
        let operations: Vec<_> = items.iter().map(|item| item.operation.clone()).collect();
        let steps = MAX_STEPS + STEPS_PER_OPERATION * items.len() as u64;
        match A::check(&operations, &mut Budget { steps, go_on: &mut *self.go_on }) {
            SearchVerdict::Violated { stuck } => Some(stuck),
            _ => None,
        }
    }

    fn is_violation<A: Shrinkable>(&mut self, items: &[IndexedOperation<A>]) -> bool {
        self.stuck_at(items).is_some()
    }

    /// Returns a small part of a long history, or else its shortest contradictory beginning.
    fn shorten<A: Shrinkable>(
        &mut self,
        items: Vec<IndexedOperation<A>>,
    ) -> Vec<IndexedOperation<A>> {
        // The search usually names the wrong response, which saves the binary search for it.
        let suspect = self.stuck_at(&items).and_then(|at| items[at].operation.returned.as_ref());
        if let Some((end, _)) = suspect
            && let Some(part) = self.part_at_end(&cut(&items, *end))
        {
            return part;
        }
        let prefix = self.shortest_prefix(items);
        self.part_at_end(&prefix).unwrap_or(prefix)
    }

    fn part_at_end<A: Shrinkable>(
        &mut self,
        items: &[IndexedOperation<A>],
    ) -> Option<Vec<IndexedOperation<A>>> {
        neighbourhood::honest_parts(items).find(|part| self.is_violation(part))
    }

    fn shortest_prefix<A: Shrinkable>(
        &mut self,
        items: Vec<IndexedOperation<A>>,
    ) -> Vec<IndexedOperation<A>> {
        let mut ends: Vec<u64> =
            items.iter().filter_map(|item| Some(item.operation.returned.as_ref()?.0)).collect();
        ends.sort_unstable();
        let (mut below, mut above) = (0, ends.len());
        let mut shortest = items.clone();
        while below < above {
            let middle = (below + above) / 2;
            let prefix = cut(&items, ends[middle]);
            if self.is_violation(&prefix) {
                above = middle;
                shortest = prefix;
            } else {
                below = middle + 1;
            }
        }
        shortest
    }

    /// Removes as many as possible of the operations for which `may` returns true.
    fn drop_all<A: Shrinkable>(
        &mut self,
        mut items: Vec<IndexedOperation<A>>,
        may: impl Fn(&IndexedOperation<A>) -> bool,
    ) -> Vec<IndexedOperation<A>> {
        let mut size = items.len();
        while size > 0 {
            // Starts at the end, because most operations lie before the contradiction and are
            // removed last.
            let mut end = items.len();
            while end > 0 {
                if self.tries == 0 || !(self.go_on)(0) {
                    return items;
                }
                let start = end.saturating_sub(size);
                let goes = |at: usize| (start..end).contains(&at) && may(&items[at]);
                let (gone, rest): (Vec<_>, Vec<_>) = (0..items.len()).partition(|at| goes(*at));
                let pick = |indexes: &[usize]| -> Vec<IndexedOperation<A>> {
                    indexes.iter().map(|at| items[*at].clone()).collect()
                };
                let (gone, rest) = (pick(&gone), pick(&rest));
                if !gone.is_empty() && A::is_honest(&gone, &rest) && self.is_violation(&rest) {
                    items = rest;
                }
                end = start;
            }
            size /= 2;
        }
        items
    }
}

/// Returns the history up to a moment.
pub(super) fn cut<A: Shrinkable>(
    items: &[IndexedOperation<A>],
    end: u64,
) -> Vec<IndexedOperation<A>> {
    let begun = items.iter().filter(|item| item.operation.called <= end).cloned();
    let cut = begun.map(|mut item| {
        item.operation.returned = item.operation.returned.filter(|(at, _)| *at <= end);
        item.operation.witness =
            item.operation.witness.filter(|_| item.operation.returned.is_some());
        item
    });
    cut.filter(|item| item.operation.returned.is_some() || !A::looks(item)).collect()
}
