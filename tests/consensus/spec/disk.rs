//! Simulated disk of a node: its contents, pending writes and snapshots.
//!
//! The disk completes one write at a time, in order, and each write is atomic. The log on a real
//! disk has the same behavior, which the tests of `src/store/storage` verify. In a crash, completed
//! writes survive and pending ones are lost.

use std::collections::VecDeque;

use kvraft_consensus::raft::{HardState, Raft};
use kvraft_consensus::{Entry, Persist, PersistedState, SnapshotMetadata};
use kvraft_learn::stepper::log::Log;
use kvraft_types::{LogIndex, WriteId};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Disk {
    pub hard_state: HardState,
    pub log: Log,
    pub writing: VecDeque<Persist<HardState>>,
    /// The snapshot whose mark is in the log, and newer ones.
    pub snapshots: Vec<Snapshot>,
}

/// Snapshot of a state machine, whose state is the list of all entries that it has applied.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Snapshot {
    pub mark: SnapshotMetadata,
    pub machine: Vec<Entry>,
}

impl Disk {
    /// Completes the oldest write and returns its number.
    pub fn finish_one(&mut self) -> Option<WriteId> {
        let write = self.writing.pop_front()?;
        self.log.write(&write);
        let mark = self.log.snapshot.index;
        self.snapshots.retain(|snapshot| snapshot.mark.index >= mark);
        if let Some(hard_state) = write.hard_state {
            self.hard_state = hard_state;
        }
        Some(write.seq)
    }

    /// Returns the log as it will be after all pending writes.
    pub fn effective_log(&self) -> Log {
        let mut log = self.log.clone();
        self.writing.iter().for_each(|write| log.write(write));
        log
    }

    /// Loses all pending writes, and all snapshots whose mark is not in the log yet.
    pub fn crash(&mut self) {
        self.writing.clear();
        let mark = &self.log.snapshot;
        self.snapshots.retain(|snapshot| snapshot.mark == *mark);
    }

    pub fn keep(&mut self, snapshot: Snapshot) {
        self.snapshots.retain(|known| known.mark.index != snapshot.mark.index);
        self.snapshots.push(snapshot);
    }

    pub fn snapshot(&self, index: LogIndex) -> Option<&Snapshot> {
        self.snapshots.iter().find(|snapshot| snapshot.mark.index == index)
    }

    pub fn saved(&self) -> PersistedState<Raft> {
        self.log.saved(self.hard_state.clone())
    }
}
