//! Log on a simulated disk, shared by the scripts, the model checker and the fuzzer.

use kvraft_core_api::{
    Configuration, Consensus, Entry, Payload, Persist, PersistedState, SnapshotMetadata,
};
use kvraft_types::{LogIndex, Term};

/// Log entries after `start`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Log {
    pub start: (LogIndex, Term),
    pub snapshot: SnapshotMetadata,
    pub entries: Vec<Entry>,
}

impl Log {
    pub fn last_index(&self) -> LogIndex {
        self.entries.last().map_or(self.start.0, |entry| entry.index)
    }

    fn position(&self, index: LogIndex) -> usize {
        (index.0 - self.start.0.0 - 1) as usize
    }

    pub fn get(&self, index: LogIndex) -> Option<&Entry> {
        (index > self.start.0).then(|| self.entries.get(self.position(index)))?
    }

    /// Returns the entries `from..=to`; none if the first is discarded.
    pub fn read(&self, from: LogIndex, to: LogIndex) -> Vec<Entry> {
        if from <= self.start.0 {
            return Vec::new();
        }
        self.entries.iter().filter(|e| e.index >= from && e.index <= to).cloned().collect()
    }

    pub fn write<H>(&mut self, write: &Persist<H>) {
        if let Some(snapshot) = &write.snapshot {
            if write.discard_log {
                self.entries.clear();
                self.start = (snapshot.index, snapshot.term);
            }
            self.snapshot = snapshot.clone();
        }
        if let Some(from) = write.truncate_from {
            let position = self.position(from);
            self.entries.truncate(position);
        }
        for entry in &write.entries {
            assert_eq!(entry.index, self.last_index().next(), "an entry adjoins the log");
            self.entries.push(entry.clone());
        }
    }

    /// Returns the configuration at `index`, which must not precede the snapshot.
    pub fn members_at(&self, index: LogIndex) -> Configuration {
        let before = self.entries.iter().rev().filter(|e| e.index <= index);
        let mut configurations = before.filter(|e| e.index > self.snapshot.index).filter_map(|e| {
            let Payload::Configuration(it) = &e.payload else { return None };
            Some(it.clone())
        });
        configurations.next().unwrap_or_else(|| self.snapshot.configuration.clone())
    }

    /// Discards the entries up to `to`, which a durable snapshot must cover.
    pub fn compact(&mut self, to: LogIndex) {
        assert!(to <= self.snapshot.index, "compacted past the durable snapshot");
        let Some(term) = self.get(to).map(|entry| entry.term) else { return };
        self.entries.retain(|entry| entry.index > to);
        self.start = (to, term);
    }

    /// Returns the state from which a node with this log starts.
    pub fn saved<C: Consensus>(&self, hard_state: C::HardState) -> PersistedState<C> {
        let mut term_runs: Vec<(LogIndex, Term)> = Vec::new();
        let mut configurations = Vec::new();
        for entry in &self.entries {
            if term_runs.last().is_none_or(|run| run.1 != entry.term) {
                term_runs.push((entry.index, entry.term));
            }
            if let Payload::Configuration(configuration) = &entry.payload {
                configurations.push((entry.index, configuration.clone()));
            }
        }
        PersistedState {
            hard_state,
            snapshot: self.snapshot.clone(),
            log_start: self.start,
            configurations,
            term_runs,
            last_index: self.last_index(),
        }
    }
}
