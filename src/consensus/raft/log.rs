//! The log in memory: the terms of all entries, but only the latest entries themselves.
//!
//! Raft compares logs by the *terms* of their entries. A leader creates many entries in one term,
//! so the terms of a whole log fit in a few runs. The entries themselves are needed to replicate
//! and apply them, which usually happens near the end of the log:
//!
//! ```text
//!   start         runs: (first index, term) …                                     last
//!      │  ┌────────────┬─────────────────┬──────────────────────────────┬─────────┐
//!      └──┤   term 1   │     term 3      │            term 4            │ term 7  │
//!         └────────────┴─────────────────┴──────────────────────────────┴─────────┘
//!                                ▲               cached entries ├────────────────►
//!                             snapshot
//! ```
//!
//! The core reads older entries from disk ([`Effect::ReadLog`](crate::Effect::ReadLog)).
//!
//! Entries up to `start` are discarded, and a snapshot covers them (§7). The log usually keeps some
//! of the entries that the snapshot covers, for followers that are slightly behind.
//!
//! All configurations since the snapshot are kept in memory. The latest one *in the log* is in
//! effect (paper §6), and if its entry is removed, the previous one is in effect again. A
//! truncation may remove several at once.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::{Configuration, Entry, Payload, SnapshotMetadata};
use kvraft_types::{LogIndex, Term};

/// Log of one server.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Log {
    /// Index and term of the entry immediately preceding the log; zeros if the log is complete.
    start: (LogIndex, Term),
    /// Latest snapshot, at or after `start`; zeros if there is none.
    snapshot: SnapshotMetadata,
    /// First index and term of each run, in ascending order. A run ends where the next begins.
    runs: Vec<(LogIndex, Term)>,
    last_index: LogIndex,
    /// Latest entries, up to `last_index` and without gaps; may be empty.
    cache: VecDeque<Entry>,
    cache_bytes: usize,
    /// Configurations after the snapshot, with their indexes in ascending order.
    configurations: Vec<(LogIndex, Configuration)>,
}

impl Log {
    /// Restores the log from the data on disk. No entries are cached yet.
    pub fn recover(
        start: (LogIndex, Term),
        snapshot: SnapshotMetadata,
        mut configurations: Vec<(LogIndex, Configuration)>,
        runs: Vec<(LogIndex, Term)>,
        last_index: LogIndex,
    ) -> Log {
        configurations.retain(|(index, _)| *index > snapshot.index);
        let cache = VecDeque::new();
        Log { start, snapshot, runs, last_index, cache, cache_bytes: 0, configurations }
    }

    /// Returns the index of the first entry. If the log is empty, it is the index of the next
    /// entry.
    pub fn first_index(&self) -> LogIndex {
        self.start.0.next()
    }

    /// Returns the mark of the latest snapshot; zeros if there is none.
    pub fn snapshot(&self) -> &SnapshotMetadata {
        &self.snapshot
    }

    pub fn last_index(&self) -> LogIndex {
        self.last_index
    }

    pub fn last_term(&self) -> Term {
        self.runs.last().map_or(self.start.1, |run| run.1)
    }

    /// Returns the term of the entry at `index`; `None` if the entry is discarded or does not
    /// exist.
    pub fn term(&self, index: LogIndex) -> Option<Term> {
        if index == self.start.0 {
            return Some(self.start.1);
        }
        if index < self.start.0 || index > self.last_index {
            return None;
        }
        let run = self.runs.partition_point(|run| run.0 <= index);
        Some(self.runs[run - 1].1)
    }

    /// Returns the first index of the run that contains `index`, for the response to a conflict
    /// (§5.3).
    pub fn first_index_of_term_at(&self, index: LogIndex) -> LogIndex {
        let run = self.runs.partition_point(|run| run.0 <= index);
        if run == 0 { index } else { self.runs[run - 1].0 }
    }

    /// Returns the index of the last entry with this term, if there is one.
    pub fn last_index_of_term(&self, term: Term) -> Option<LogIndex> {
        let run = self.runs.iter().position(|run| run.1 == term)?;
        Some(self.runs.get(run + 1).map_or(self.last_index, |next| next.0.previous()))
    }

    /// Returns the configuration in effect: the latest in the log, committed or not (§6).
    pub fn configuration(&self) -> &Configuration {
        self.configurations.last().map_or(&self.snapshot.configuration, |(_, it)| it)
    }

    /// Returns the index of the configuration in effect.
    pub fn configuration_index(&self) -> LogIndex {
        self.configurations.last().map_or(self.snapshot.index, |(index, _)| *index)
    }

    /// Returns the configuration before the latest one in the log; the snapshot's if the log has
    /// only one.
    pub fn configuration_before(&self) -> &Configuration {
        let before = self.configurations.len().saturating_sub(1);
        self.configurations[..before]
            .last()
            .map_or(&self.snapshot.configuration, |(_, configuration)| configuration)
    }

    /// Returns the configuration as of `index`, which must not precede the snapshot.
    fn configuration_at(&self, index: LogIndex) -> &Configuration {
        let before = self.configurations.partition_point(|(at, _)| *at <= index);
        self.configurations[..before]
            .last()
            .map_or(&self.snapshot.configuration, |(_, configuration)| configuration)
    }

    /// Records a snapshot as of `index`, which must be in the log, and returns its mark.
    pub fn cover(&mut self, index: LogIndex) -> SnapshotMetadata {
        assert!(index > self.snapshot.index, "snapshots never go back");
        let Some(term) = self.term(index) else {
            panic!("broken invariant: a snapshot of entry {index}, which the log does not hold")
        };
        let configuration = self.configuration_at(index).clone();
        self.snapshot = SnapshotMetadata { index, term, configuration };
        self.configurations.retain(|(at, _)| *at > index);
        self.snapshot.clone()
    }

    /// Discards the entries up to `to`, which a snapshot covers.
    pub fn compact(&mut self, to: LogIndex) {
        assert!(to <= self.snapshot.index, "a snapshot must cover the discarded entries");
        let Some(term) = self.term(to).filter(|_| to > self.start.0) else { return };
        let next = self.term(to.next());
        self.runs.retain(|run| run.0 > to);
        if let Some(next) = next.filter(|_| self.runs.first().is_none_or(|run| run.0 > to.next())) {
            self.runs.insert(0, (to.next(), next));
        }
        self.start = (to, term);
        while let Some(entry) = self.cache.pop_front_if(|entry| entry.index <= to) {
            self.cache_bytes -= entry.size();
        }
    }

    /// Discards all entries. The log continues immediately after `snapshot`.
    pub fn reset(&mut self, snapshot: SnapshotMetadata) {
        assert!(snapshot.index > self.snapshot.index, "snapshots never go back");
        self.start = (snapshot.index, snapshot.term);
        self.last_index = snapshot.index;
        self.runs.clear();
        self.cache.clear();
        self.cache_bytes = 0;
        self.configurations.clear();
        self.snapshot = snapshot;
    }

    /// Appends an entry, which must immediately follow the last one.
    pub fn append(&mut self, entry: Entry) {
        assert_eq!(entry.index, self.last_index.next(), "an entry must continue the log");
        assert!(entry.term >= self.last_term(), "terms never decrease along the log");
        if entry.term != self.last_term() || self.runs.is_empty() {
            self.runs.push((entry.index, entry.term));
        }
        if let Payload::Configuration(configuration) = &entry.payload {
            self.configurations.push((entry.index, configuration.clone()));
        }
        self.last_index = entry.index;
        self.cache_bytes += entry.size();
        self.cache.push_back(entry);
    }

    /// Removes all entries from `index` on, and returns the configurations among them.
    pub fn truncate_from(&mut self, index: LogIndex) -> Vec<(LogIndex, Configuration)> {
        assert!(index > self.snapshot.index, "a snapshot is never truncated");
        self.last_index = index.previous().min(self.last_index);
        self.runs.retain(|run| run.0 < index);
        let kept = self.configurations.partition_point(|(at, _)| *at < index);
        let removed = self.configurations.split_off(kept);
        while let Some(entry) = self.cache.pop_back_if(|entry| entry.index >= index) {
            self.cache_bytes -= entry.size();
        }
        removed
    }

    /// Restores a removed configuration. Only a known bug needs it
    /// (`Bug::TruncationKeepsConfiguration`).
    pub fn keep_configuration(&mut self, kept: (LogIndex, Configuration)) {
        self.configurations.push(kept);
    }

    /// Returns the index of the first cached entry, or one past the last entry if none is cached.
    pub fn cached_from(&self) -> LogIndex {
        self.cache.front().map_or(self.last_index.next(), |entry| entry.index)
    }

    /// Returns cached entries from `from` up to `to`: as many as fit in `max_bytes`, but at least
    /// one. Returns none if `from` is not cached or greater than `to`.
    pub fn slice(&self, from: LogIndex, to: LogIndex, max_bytes: usize) -> Vec<Entry> {
        if from < self.cached_from() {
            return Vec::new();
        }
        let skip = self.cached_from().distance_to(from) as usize;
        let cached = self.cache.range(skip.min(self.cache.len())..);
        take_within(cached.take_while(|entry| entry.index <= to).cloned(), max_bytes)
    }

    /// Removes cached entries before `keep_from` until no more than `max_bytes` are cached.
    pub fn shrink_cache(&mut self, keep_from: LogIndex, max_bytes: usize) {
        while self.cache_bytes > max_bytes {
            let Some(entry) = self.cache.pop_front_if(|entry| entry.index < keep_from) else {
                return;
            };
            self.cache_bytes -= entry.size();
        }
    }
}

/// Returns the first entries that fit in `max_bytes`, but at least one.
pub(super) fn take_within(entries: impl Iterator<Item = Entry>, max_bytes: usize) -> Vec<Entry> {
    let mut bytes = 0;
    let mut taken = Vec::new();
    for entry in entries {
        bytes += entry.size();
        if bytes > max_bytes && !taken.is_empty() {
            break;
        }
        taken.push(entry);
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_types::NodeId;

    fn entry(index: u64, term: u64) -> Entry {
        let payload = Payload::Command(bytes::Bytes::from(vec![0; 10]));
        Entry { term: Term(term), index: LogIndex(index), payload }
    }

    fn log(terms: &[u64]) -> Log {
        let mut log = Log::recover(
            (LogIndex(0), Term(0)),
            SnapshotMetadata::default(),
            Vec::new(),
            Vec::new(),
            LogIndex(0),
        );
        for (i, term) in terms.iter().enumerate() {
            log.append(entry(i as u64 + 1, *term));
        }
        log
    }

    #[test]
    fn terms_are_found_along_the_runs() {
        let log = log(&[1, 1, 3, 3, 3, 7]);
        let terms: Vec<_> = (0..=7).map(|i| log.term(LogIndex(i)).map(|t| t.0)).collect();
        let expected =
            [Some(0), Some(1), Some(1), Some(3), Some(3), Some(3), Some(7), None].to_vec();
        assert_eq!(terms, expected);
        assert_eq!(log.first_index_of_term_at(LogIndex(5)), LogIndex(3));
        assert_eq!(log.last_index_of_term(Term(3)), Some(LogIndex(5)));
        assert_eq!(log.last_index_of_term(Term(7)), Some(LogIndex(6)));
        assert_eq!(log.last_index_of_term(Term(2)), None);
    }

    #[test]
    fn truncation_forgets_terms_entries_and_configurations() {
        let mut log = log(&[1, 1, 3]);
        let voters = [NodeId(9)].into();
        let configuration = Configuration { voters, ..Configuration::default() };
        let payload = Payload::Configuration(configuration.clone());
        log.append(Entry { term: Term(4), index: LogIndex(4), payload });
        assert_eq!(log.configuration(), &configuration);
        log.truncate_from(LogIndex(3));
        assert_eq!((log.last_index(), log.last_term()), (LogIndex(2), Term(1)));
        assert_eq!(log.configuration(), &Configuration::default());
        assert_eq!(log.slice(LogIndex(1), LogIndex(9), 1000).len(), 2);
        log.append(entry(3, 5));
        assert_eq!(log.term(LogIndex(3)), Some(Term(5)));
    }

    #[test]
    fn compaction_keeps_terms_and_the_configuration() {
        let mut log = log(&[1, 1, 3]);
        let members = |id| Configuration { voters: [NodeId(id)].into(), ..Default::default() };
        for (index, id) in [(4, 7), (5, 8)] {
            let payload = Payload::Configuration(members(id));
            log.append(Entry { term: Term(4), index: LogIndex(index), payload });
        }
        let mark = log.cover(LogIndex(4));
        assert_eq!(
            (mark.index, mark.term, &mark.configuration),
            (LogIndex(4), Term(4), &members(7))
        );
        log.compact(LogIndex(2));
        let terms: Vec<_> = (1..=6).map(|i| log.term(LogIndex(i)).map(|t| t.0)).collect();
        assert_eq!(terms, [None, Some(1), Some(3), Some(4), Some(4), None]);
        log.compact(LogIndex(4));
        assert_eq!((log.first_index(), log.term(LogIndex(5))), (LogIndex(5), Some(Term(4))));
        assert_eq!(log.configuration(), &members(8));
        log.truncate_from(LogIndex(5));
        assert_eq!((log.configuration(), log.last_term()), (&members(7), Term(4)));
        assert_eq!(log.configuration_index(), LogIndex(4));
        log.append(entry(5, 6));
        assert_eq!(log.term(LogIndex(5)), Some(Term(6)));
        log.reset(SnapshotMetadata {
            index: LogIndex(9),
            term: Term(6),
            configuration: members(9),
        });
        assert_eq!((log.last_index(), log.last_term()), (LogIndex(9), Term(6)));
        assert_eq!(log.term(LogIndex(5)), None);
    }

    #[test]
    fn truncation_reverts_two_configurations_at_once() {
        let mut log = log(&[1]);
        let members = |id| Configuration { voters: [NodeId(id)].into(), ..Default::default() };
        for (index, id) in [(2, 1), (3, 2), (4, 3)] {
            let payload = Payload::Configuration(members(id));
            log.append(Entry { term: Term(1), index: LogIndex(index), payload });
        }
        log.truncate_from(LogIndex(3));
        assert_eq!(log.configuration(), &members(1));
    }

    #[test]
    fn the_cache_shrinks_only_before_the_mark_and_slices_respect_the_budget() {
        let mut log = log(&[1; 10]);
        log.shrink_cache(LogIndex(4), 0);
        assert_eq!(log.cached_from(), LogIndex(4));
        assert!(log.slice(LogIndex(3), LogIndex(9), 1000).is_empty());
        let two = 2 * (10 + Entry::OVERHEAD);
        assert_eq!(log.slice(LogIndex(4), LogIndex(9), two + 5).len(), 2);
        assert_eq!(log.slice(LogIndex(4), LogIndex(9), 1).len(), 1);
        assert_eq!(log.slice(LogIndex(9), LogIndex(20), two).len(), 2);
        assert!(log.slice(LogIndex(11), LogIndex(20), 1000).is_empty());
    }
}
