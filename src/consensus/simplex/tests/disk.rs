//! The log and the snapshots of one node, and its state machine.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvraft_core_api::{
    Configuration, Entry, Payload, Persist, PersistedState, SnapshotChunk, SnapshotMetadata,
    ToBytes,
};
use kvraft_simplex::{Block, Digest, GENESIS, HardState, Simplex};
use kvraft_types::{LogIndex, NodeId, Term};

/// Everything that survives a crash.
#[derive(Clone)]
pub struct Disk {
    pub configuration: Configuration,
    hard_state: Option<Vec<u8>>,
    mark: SnapshotMetadata,
    /// Index and term of the entry before `entries`.
    start: (LogIndex, Term),
    entries: Vec<Entry>,
    pub snapshots: BTreeMap<LogIndex, Bytes>,
}

impl Disk {
    /// Returns the disk of a founding member of the voters `1..=count`.
    pub fn founding(count: u64) -> Disk {
        let configuration =
            Configuration { voters: (1..=count).map(NodeId).collect(), ..Default::default() };
        let payload = Payload::Configuration(configuration.clone());
        Disk {
            configuration,
            hard_state: None,
            mark: SnapshotMetadata::default(),
            start: Default::default(),
            entries: vec![Entry { term: GENESIS, index: LogIndex(1), payload }],
            snapshots: BTreeMap::new(),
        }
    }

    fn last_index(&self) -> LogIndex {
        self.start.0 + self.entries.len() as u64
    }

    pub fn write(&mut self, write: Persist<HardState>) {
        if let Some(mark) = write.snapshot {
            assert!(self.snapshots.contains_key(&mark.index), "a mark needs its snapshot");
            if write.discard_log {
                (self.start, self.entries) = ((mark.index, mark.term), Vec::new());
            }
            self.mark = mark;
        }
        if let Some(from) = write.truncate_from {
            assert!(
                from > self.mark.index && from <= self.last_index(),
                "a truncation is in range"
            );
            self.entries.retain(|entry| entry.index < from);
        }
        for entry in write.entries {
            assert_eq!(entry.index, self.last_index().next(), "the log has no gap");
            let before = self.entries.last().map_or(self.start.1, |last| last.term);
            assert!(entry.term >= before, "views in the log never decrease");
            self.entries.push(entry);
        }
        self.hard_state = write.hard_state.map(|it| it.to_bytes()).or(self.hard_state.take());
    }

    pub fn compact(&mut self, to: LogIndex) {
        assert!(to <= self.mark.index, "only entries under a durable mark are discarded");
        let count = self.start.0.distance_to(to) as usize;
        if let Some(last) = self.entries.drain(..count).next_back() {
            self.start = (last.index, last.term);
        }
    }

    pub fn read(&self, from: LogIndex, to: LogIndex, max_bytes: usize) -> Vec<Entry> {
        if from <= self.start.0 {
            return Vec::new();
        }
        let mut bytes = 0;
        let wanted = self.entries[self.start.0.distance_to(from) as usize - 1..].iter();
        let fitting = wanted.take_while(|entry| {
            bytes += entry.size();
            entry.index == from || (entry.index <= to && bytes <= max_bytes)
        });
        fitting.cloned().collect()
    }

    pub fn read_snapshot(&self, index: LogIndex, offset: u64, max: usize) -> Option<SnapshotChunk> {
        let file = self.snapshots.get(&index)?;
        let start = (offset as usize).min(file.len());
        let end = (start + max).min(file.len());
        Some(SnapshotChunk { data: file.slice(start..end), done: end == file.len() })
    }

    /// Returns the whole blocks in the log, the newest first.
    pub fn blocks(&self) -> impl Iterator<Item = Block> + '_ {
        self.entries.chunk_by(|a, b| a.term == b.term).rev().filter_map(Block::from_entries)
    }

    pub fn block(&self, hash: Digest) -> Option<Block> {
        self.blocks().find(|block| block.hash() == hash)
    }

    pub fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = Some(hard_state.to_bytes());
    }

    pub fn hard_state(&self) -> HardState {
        let decode = |bytes: &Vec<u8>| HardState::from_bytes(bytes).expect("it was encoded here");
        self.hard_state.as_ref().map(decode).unwrap_or_default()
    }

    pub fn saved(&self) -> PersistedState<Simplex> {
        let runs = self.entries.chunk_by(|a, b| a.term == b.term);
        let founding = (LogIndex(1), self.configuration.clone());
        PersistedState {
            hard_state: self.hard_state(),
            snapshot: self.mark.clone(),
            log_start: self.start,
            configurations: (self.start.0 == LogIndex(0)).then_some(founding).into_iter().collect(),
            term_runs: runs.map(|run| (run[0].index, run[0].term)).collect(),
            last_index: self.last_index(),
        }
    }

    /// Returns the state that a restart begins with.
    pub fn machine(&self) -> Machine {
        self.snapshots.get(&self.mark.index).map(|file| Machine::load(file)).unwrap_or_default()
    }
}

/// State machine whose state is a digest of everything that it has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    pub index: LogIndex,
    pub term: Term,
    pub digest: Digest,
}

impl Machine {
    pub fn apply(&mut self, entry: &Entry) {
        assert_eq!(entry.index, self.index.next(), "entries are applied in order");
        let command: &[u8] = if let Payload::Command(bytes) = &entry.payload { bytes } else { &[] };
        let digest =
            Digest::of("state", [&self.digest.0, &entry.term.0.to_le_bytes()[..], command]);
        *self = Machine { index: entry.index, term: entry.term, digest };
    }

    pub fn save(&self) -> Bytes {
        [&self.index.0.to_le_bytes()[..], &self.term.0.to_le_bytes(), &self.digest.0]
            .concat()
            .into()
    }

    pub fn load(file: &[u8]) -> Machine {
        let number = |at: usize| u64::from_le_bytes(file[at..at + 8].try_into().unwrap());
        let digest = Digest(file[16..].try_into().unwrap());
        Machine { index: LogIndex(number(0)), term: Term(number(8)), digest }
    }
}
