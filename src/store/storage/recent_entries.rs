//! Durable entries that stay in memory until they are applied, for a [rewrite](super::rewrite).

use std::collections::VecDeque;

use kvraft_consensus::Entry;
use kvraft_types::LogIndex;

/// Maximum memory of the entries in bytes. Beyond it, the oldest ones are dropped.
const MAX_BYTES: usize = 16 << 20;

/// Consecutive entries that end with the last durable one.
#[derive(Default)]
pub struct RecentEntries {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// `None` until the owner of the log asks it to keep entries.
    applied: Option<LogIndex>,
}

impl RecentEntries {
    pub fn keep_after(&mut self, applied: LogIndex) {
        self.applied = Some(applied);
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.index <= applied) {
            self.bytes -= memory_of(&entry);
        }
    }

    pub fn push(&mut self, entry: Entry) {
        if self.entries.is_empty() && self.applied.is_none_or(|applied| entry.index <= applied) {
            return;
        }
        self.bytes += memory_of(&entry);
        self.entries.push_back(entry);
        while let Some(oldest) = self.entries.pop_front_if(|_| self.bytes > MAX_BYTES) {
            self.bytes -= memory_of(&oldest);
        }
    }

    pub fn truncate(&mut self, from: LogIndex) {
        while let Some(entry) = self.entries.pop_back_if(|entry| entry.index >= from) {
            self.bytes -= memory_of(&entry);
        }
    }

    pub fn first_index(&self) -> Option<LogIndex> {
        self.entries.front().map(|entry| entry.index)
    }

    /// Returns the entries from `from` on that fit into `max_bytes`, but at least one.
    pub fn read(&self, from: LogIndex, max_bytes: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            bytes += memory_of(entry);
            entry.index == from || bytes <= max_bytes
        };
        let skip = self.entries.partition_point(|entry| entry.index < from);
        self.entries.range(skip..).take_while(fits).cloned().collect()
    }
}

fn memory_of(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.size()
}
