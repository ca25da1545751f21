//! Search for the changes of a range of keys, for watches that catch up.
//!
//! # The problem
//! After a restart, thousands of watches resume. Each wants only a few of the changes since, but
//! would have to read all of them.
//!
//! # The rule
//! The log of changes is divided into blocks. The first watch that reads a block sorts it by key,
//! and the others find their keys in it by binary search. The order is only a list of offsets, so
//! it keeps no version in memory. Changes never move, so it stays valid until they are swept. Large
//! blocks make the searches few, and small ones shorten what is left to read at both ends.

use std::collections::BTreeMap;

use super::{LoggedChange, Position, Store};
use crate::Refusal;

/// Number of changes that take as long to read as a search in a block.
const SEARCH_COST: usize = 16;

/// Number of small blocks in a large one.
const LARGE_BLOCK: usize = 16;

/// Index with which watches find the changes of their keys.
#[derive(Debug)]
pub struct HistoryIndex {
    block_len: usize,
    /// Offsets of each block's changes in the order of their keys, by its start and length.
    orders: BTreeMap<(Position, usize), Box<[u32]>>,
}

/// Result of one step of a search.
pub struct Found<'a> {
    pub changes: Vec<&'a LoggedChange>,
    /// Position at which the search continues; `None` at the end of the history.
    pub next: Option<Position>,
}

impl HistoryIndex {
    /// Creates an index with small blocks of this length. A step reads or sorts about one block.
    pub fn new(block_len: usize) -> HistoryIndex {
        HistoryIndex { block_len, orders: BTreeMap::new() }
    }

    /// Returns the next changes of the keys from `start` to `end`. An empty end means no bound.
    pub fn search<'a>(
        &mut self,
        store: &'a Store,
        from: Position,
        (start, end): (&[u8], &[u8]),
    ) -> Result<Found<'a>, Refusal> {
        let history = store.history_from(from)?;
        let log = &history.log;
        let compacted = (history.compacted(), 0);
        while self.orders.first_key_value().is_some_and(|(block, _)| block.0 < compacted) {
            self.orders.pop_first();
        }
        let is_before_end = |key: &[u8]| end.is_empty() || key < end;
        let visible = history.unfinished().map_or(log.len(), |at| history.index_from((at, 0)));
        let mut index = history.index_from(from);
        let mut changes = Vec::new();
        let mut work = 0;
        while index < visible && work < self.block_len {
            let number = history.swept + index;
            let large = LARGE_BLOCK * self.block_len;
            let length = if number.is_multiple_of(large) && index + large <= visible {
                large
            } else {
                (self.block_len - number % self.block_len).min(visible - index)
            };
            let all = || log.focus().narrow(index..index + length).into_iter();
            if length < self.block_len {
                let is_wanted = |key| start <= key && is_before_end(key);
                changes.extend(all().filter(|change| is_wanted(change.key())));
                work += length;
            } else {
                let order = self.orders.entry((log[index].at, length)).or_insert_with(|| {
                    work += length;
                    order_of(all())
                });
                let change_at = |offset: &u32| &log[index + *offset as usize];
                let first = order.partition_point(|offset| change_at(offset).key() < start);
                let rest = order[first..].iter().map(change_at);
                let mut found = Vec::from_iter(rest.take_while(|next| is_before_end(next.key())));
                found.sort_unstable_by_key(|change| change.at);
                work += SEARCH_COST + found.len();
                changes.append(&mut found);
            }
            index += length;
        }
        Ok(Found { changes, next: (index < visible).then(|| log[index].at) })
    }
}

fn order_of<'a>(block: impl Iterator<Item = &'a LoggedChange>) -> Box<[u32]> {
    let mut keys = Vec::from_iter(block.map(LoggedChange::key).zip(0..));
    keys.sort_unstable();
    keys.into_iter().map(|(_, offset)| offset).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Operation;
    use kvraft_types::Revision;

    /// Returns the positions that a search finds, and the number of its steps.
    fn search(
        index: &mut HistoryIndex,
        store: &Store,
        from: Revision,
        range: (&[u8], &[u8]),
    ) -> (Vec<Position>, usize) {
        let mut next = Some((from, 0));
        let mut positions = Vec::new();
        let mut steps = 0;
        while let Some(from) = next {
            let found = index.search(store, from, range).unwrap();
            positions.extend(found.changes.iter().map(|change| change.at));
            (next, steps) = (found.next, steps + 1);
        }
        (positions, steps)
    }

    proptest! {
        #[test]
        fn a_search_finds_what_a_scan_does(
            block_len in 1..5_usize,
            steps in prop::collection::vec((0..8_u8, 1..12_u8, 0..12_u8), 0..120),
        ) {
            let mut store = Store::default();
            let mut index = HistoryIndex::new(block_len);
            store.keep_history();
            for (kind, start, end) in steps {
                let key = vec![start].into();
                let now = store.revision();
                let recent = Revision(now.0.saturating_sub(end.into()));
                store.operate(match kind {
                    0 => Operation::Delete { key },
                    1 => Operation::Compact { revision: recent },
                    _ => Operation::Put { key, value: "v".into() },
                });
                store.sweep_changes(1);
                let from = store.history().unwrap().compacted().max(Revision(now.0 / 2));
                let range = (&[start][..], &[end][..usize::from(end > 0)]);
                let is_wanted = |key| range.0 <= key && (end == 0 || key < range.1);
                let scanned = store.versions((from, 0)).unwrap();
                let scanned = scanned.filter(|change| is_wanted(change.key()));
                let scanned = Vec::from_iter(scanned.map(|change| change.at));
                prop_assert_eq!(search(&mut index, &store, from, range).0, scanned);
            }
        }
    }

    #[test]
    fn only_the_first_watch_reads_the_whole_history() {
        let mut store = Store::default();
        let mut index = HistoryIndex::new(1024);
        store.keep_history();
        for number in 0..50 * 1024_u32 {
            let key = (number % 5000).to_be_bytes().to_vec().into();
            store.operate(Operation::Put { key, value: "v".into() });
        }
        let mut steps =
            |key| search(&mut index, &store, Revision(1), (&[0, 0, 0, key], &[0, 0, 0, key + 1])).1;
        assert_eq!([steps(1), steps(2)], [5, 1]);
    }
}
