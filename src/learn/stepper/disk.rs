//! Simulated disk of a node: its contents and its pending writes.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use kvraft_core_api::{Persist, SnapshotChunk, SnapshotMetadata};
use kvraft_types::{LogIndex, WriteId};

use crate::stepper::log::Log;

#[derive(Clone, Default)]
pub struct Disk<H> {
    pub hard_state: H,
    pub log: Log,
    pub writing: VecDeque<Persist<H>>,
    /// Complete snapshots by index.
    pub snapshots: BTreeMap<LogIndex, SnapshotMetadata>,
    /// Index and data of the snapshot that is being received.
    pub received: Option<(LogIndex, Vec<u8>)>,
}

/// Result of receiving a chunk of a snapshot.
pub enum Received {
    Part { bytes: u64 },
    Whole,
    Rejected,
}

/// Returns the content of the snapshot of `index`, which is the same on all nodes.
pub fn content(index: LogIndex) -> Vec<u8> {
    format!("the state as of entry {index}").into_bytes()
}

fn checked_write<H>(log: &mut Log, write: &Persist<H>) {
    if let Some(snapshot) = &write.snapshot {
        assert!(snapshot.index > log.snapshot.index, "snapshots never go back");
    }
    log.write(write);
}

impl<H> Disk<H> {
    /// Completes the oldest write and returns its number.
    pub fn finish_one(&mut self) -> Option<WriteId> {
        let write = self.writing.pop_front()?;
        checked_write(&mut self.log, &write);
        if let Some(snapshot) = &write.snapshot {
            assert!(self.snapshots.contains_key(&snapshot.index), "a mark without its snapshot");
        }
        if let Some(hard_state) = write.hard_state {
            self.hard_state = hard_state;
        }
        Some(write.seq)
    }

    /// Returns the log as it will be after all pending writes.
    pub fn effective_log(&self) -> Cow<'_, Log> {
        let mut log = Cow::Borrowed(&self.log);
        self.writing.iter().for_each(|write| checked_write(log.to_mut(), write));
        log
    }

    pub fn read_snapshot(
        &self,
        index: LogIndex,
        offset: u64,
        max_bytes: usize,
    ) -> Option<SnapshotChunk> {
        self.snapshots.get(&index)?;
        let bytes = content(index);
        let rest = bytes.get(offset as usize..)?;
        let part = &rest[..rest.len().min(max_bytes)];
        Some(SnapshotChunk { data: part.to_vec().into(), done: part.len() == rest.len() })
    }

    /// Stores a chunk of a snapshot. The last chunk completes the snapshot `mark`.
    pub fn receive(
        &mut self,
        mark: SnapshotMetadata,
        offset: u64,
        SnapshotChunk { data, done }: SnapshotChunk,
    ) -> Received {
        let index = mark.index;
        if offset == 0 {
            self.received = Some((index, Vec::new()));
        }
        let Some((of, bytes)) = &mut self.received else { return Received::Rejected };
        if *of != index || bytes.len() as u64 != offset {
            self.received = None;
            return Received::Rejected;
        }
        bytes.extend_from_slice(&data);
        if !done {
            return Received::Part { bytes: bytes.len() as u64 };
        }
        if *bytes != content(index) {
            self.received = None;
            return Received::Rejected;
        }
        self.received = None;
        self.snapshots.insert(index, mark);
        Received::Whole
    }

    /// Loses all pending writes.
    pub fn crash(&mut self) {
        self.writing.clear();
        self.received = None;
    }
}
