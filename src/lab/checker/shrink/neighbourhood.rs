//! Small honest parts around the last response of a long history, each found in linear time.

use std::collections::BTreeSet;

use super::{IndexedOperation, Shrinkable};

/// Numbers of recent operations, and of recent writes, with which the parts begin.
const SIZES: [usize; 3] = [4, 16, 64];
/// Maximum number of times that a part grows. A swap needs the write before it, and so on.
const MAX_ROUNDS: usize = 12;
const MAX_OPERATIONS: usize = 400;

pub fn honest_parts<A: Shrinkable>(
    items: &[IndexedOperation<A>],
) -> impl Iterator<Item = Vec<IndexedOperation<A>>> {
    let returned = |at: &usize| items[*at].operation.returned.as_ref().map(|(end, _)| *end);
    let last = (0..items.len()).max_by_key(returned);
    // A larger part would have to grow even further than one that has failed to.
    SIZES.into_iter().map_while(move |size| {
        let last = last?;
        let before = || (0..=last).rev();
        let writes = before().filter(|at| !A::looks(&items[*at])).take(size);
        complete(items, before().take(size).chain(writes).collect())
    })
}

/// Adds the writes that the `kept` operations would miss.
fn complete<A: Shrinkable>(
    items: &[IndexedOperation<A>],
    mut kept: BTreeSet<usize>,
) -> Option<Vec<IndexedOperation<A>>> {
    for _ in 0..MAX_ROUNDS {
        let part = Vec::from_iter(kept.iter().map(|at| items[*at].clone()));
        keep_noticed(items, 0, &part, &mut kept)?;
        if kept.len() == part.len() {
            let gone = items.iter().enumerate().filter(|(at, _)| !kept.contains(at));
            let gone = Vec::from_iter(gone.map(|(_, item)| item.clone()));
            return A::is_honest(&gone, &part).then_some(part);
        }
    }
    None
}

/// Keeps those of `items`, which begin at the index `first`, that `part` would miss. Returns `None`
/// if there are too many.
fn keep_noticed<A: Shrinkable>(
    items: &[IndexedOperation<A>],
    first: usize,
    part: &[IndexedOperation<A>],
    kept: &mut BTreeSet<usize>,
) -> Option<()> {
    let has_kept = kept.range(first..first + items.len()).next().is_some();
    if !has_kept && A::is_honest(items, part) {
        return Some(());
    }
    if items.len() == 1 {
        kept.insert(first);
        return (kept.len() <= MAX_OPERATIONS).then_some(());
    }
    let (earlier, later) = items.split_at(items.len() / 2);
    keep_noticed(later, first + earlier.len(), part, kept)?;
    keep_noticed(earlier, first, part, kept)
}
