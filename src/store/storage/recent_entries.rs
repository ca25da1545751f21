//! Durable entries that stay in memory until a state covers them, for a [rewrite](super::rewrite).

use std::collections::{BTreeMap, VecDeque};

use kvraft_core_api::Entry;
use kvraft_types::LogIndex;

/// Entries after the one that the owner's state covers.
#[derive(Default)]
pub struct RecentEntries {
    /// Consecutive entries that end with the last durable one.
    written: VecDeque<Entry>,
    /// Earlier entries that were read from the disk, as after a start.
    read: BTreeMap<LogIndex, Entry>,
    bytes: usize,
    /// Zero until the owner of the log asks it to keep entries.
    max_bytes: usize,
    covered: LogIndex,
}

impl RecentEntries {
    pub fn keep_after(&mut self, covered: LogIndex, max_bytes: usize) {
        self.covered = covered;
        self.max_bytes = max_bytes;
        self.trim();
    }

    pub fn add_written(&mut self, entry: Entry) {
        self.bytes += memory_of(&entry);
        self.written.push_back(entry);
        self.trim();
    }

    pub fn add_read(&mut self, entries: &[Entry]) {
        let first_written = self.written.front().map_or(LogIndex(u64::MAX), |entry| entry.index);
        let wanted = self.covered.next()..first_written;
        for entry in entries.iter().filter(|it| self.max_bytes > 0 && wanted.contains(&it.index)) {
            if self.read.insert(entry.index, entry.clone()).is_none() {
                self.bytes += memory_of(entry);
            }
        }
        self.trim();
    }

    pub fn truncate(&mut self, from: LogIndex) {
        while let Some(entry) = self.written.pop_back_if(|entry| entry.index >= from) {
            self.bytes -= memory_of(&entry);
        }
        self.bytes -= self.read.split_off(&from).values().map(memory_of).sum::<usize>();
    }

    /// Returns the entries from `from` on, in order. There may be gaps between them.
    pub fn iter_from(&self, from: LogIndex) -> impl Iterator<Item = &Entry> {
        let skip = self.written.partition_point(|entry| entry.index < from);
        self.read.range(from..).map(|(_, entry)| entry).chain(self.written.range(skip..))
    }

    /// Drops the entries that are covered, and the oldest ones beyond the limit.
    fn trim(&mut self) {
        while let Some(oldest) = self.read.values().next().or(self.written.front())
            && (oldest.index <= self.covered || self.bytes > self.max_bytes)
        {
            self.bytes -= memory_of(oldest);
            if self.read.pop_first().is_none() {
                self.written.pop_front();
            }
        }
    }
}

pub fn memory_of(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.size()
}
