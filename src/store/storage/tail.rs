//! End of the log as it was appended, including what is not durable yet.

use std::collections::VecDeque;

use super::recent_entries::RecentEntries;
use kvraft_core_api::{Entry, Persist, SnapshotMetadata};
use kvraft_types::{LogIndex, WriteId};

pub struct Tail {
    /// Entries that are neither durable nor truncated, each with the sequence number of its write.
    /// Their indexes are consecutive and end with `last_index`.
    entries: VecDeque<(WriteId, Entry)>,
    /// Durable entries before `entries`.
    pub recent: RecentEntries,
    pub last_index: LogIndex,
    /// First entry that can be read. After the log was discarded, the metadata may still list
    /// earlier ones.
    pub first_readable: LogIndex,
    /// Last entry covered by the newest appended snapshot mark.
    mark: LogIndex,
}

impl Tail {
    pub fn new(mark: LogIndex, last_index: LogIndex) -> Tail {
        let recent = RecentEntries::default();
        Tail { entries: VecDeque::new(), recent, last_index, first_readable: LogIndex(1), mark }
    }

    /// Adds a write. Returns the first entry that it has removed, if any.
    pub fn append<H>(&mut self, persist: &Persist<H>) -> Option<LogIndex> {
        let mut removed = persist.truncate_from;
        if let Some(SnapshotMetadata { index, .. }) = persist.snapshot {
            assert!(index >= self.mark, "mark {index} follows mark {}", self.mark);
            if persist.discard_log {
                *self = Tail { first_readable: index.next(), ..Tail::new(index, index) };
                removed = Some(LogIndex(0));
            }
            assert!(index <= self.last_index, "mark {index} is after entry {}", self.last_index);
            self.mark = index;
        }
        if let Some(from) = persist.truncate_from {
            let is_possible = from > self.mark && from <= self.last_index.next();
            assert!(is_possible, "cannot truncate from {from} of {}", self.last_index);
            self.last_index = from.previous();
            while self.entries.pop_back_if(|(_, entry)| entry.index >= from).is_some() {}
            self.recent.truncate(from);
        }
        for entry in &persist.entries {
            assert_eq!(entry.index, self.last_index.next(), "entries must be consecutive");
            self.last_index = entry.index;
            self.entries.push_back((persist.seq, entry.clone()));
        }
        removed
    }

    pub fn forget_durable(&mut self, seq: WriteId) {
        while let Some((_, entry)) = self.entries.pop_front_if(|(of, _)| *of <= seq) {
            self.recent.add_written(entry);
        }
    }

    /// Returns the first index that is not durable.
    pub fn first_index(&self) -> LogIndex {
        self.entries.front().map_or(self.last_index.next(), |(_, entry)| entry.index)
    }

    /// Returns the entries from `from` to `to` that fit into `max_bytes`, but at least one.
    pub fn read(&self, from: LogIndex, to: LogIndex, max_bytes: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            bytes += entry.size();
            entry.index <= to && (entry.index == from || bytes <= max_bytes)
        };
        let skip = self.entries.partition_point(|(_, entry)| entry.index < from);
        self.entries.range(skip..).map(|(_, entry)| entry).take_while(fits).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_core_api::Payload;
    use kvraft_types::Term;

    #[test]
    fn an_entry_stays_until_the_write_that_replaced_it_is_durable() {
        let (mut tail, index) = (Tail::new(LogIndex(0), LogIndex(4)), LogIndex(5));
        let entries = |term| vec![Entry { index, term: Term(term), payload: Payload::Noop }];
        for (n, truncate_from) in [(1, None), (2, Some(index))] {
            let (seq, entries, snapshot, hard_state) = (WriteId(n), entries(n), None, Some(()));
            let write =
                Persist { seq, entries, truncate_from, snapshot, hard_state, discard_log: false };
            assert_eq!(tail.append(&write), truncate_from);
        }
        tail.forget_durable(WriteId(1));
        assert_eq!(tail.read(index, index, 0), entries(2));
        tail.forget_durable(WriteId(2));
        assert_eq!(tail.first_index(), index.next());
    }
}
