//! The order of a snapshot's chunks, which the network may lose, repeat or reorder.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use kvraft_types::{LogIndex, NodeId, Term};

/// Part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotChunk {
    /// The bytes of this part.
    pub data: Bytes,
    /// True for the last chunk.
    pub done: bool,
}

/// Receiving end of a transfer. Its owner decides which source to trust, and when to give it up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SnapshotTransfer {
    /// Two members' snapshots of one entry may have different bytes, so the source never changes.
    pub from: NodeId,
    /// Index of the last entry that the snapshot covers.
    pub index: LogIndex,
    /// Term of that entry.
    pub term: Term,
    /// Offset of the next chunk.
    pub next: u64,
    /// True while the complete snapshot is being written and verified.
    pub is_complete: bool,
}

impl SnapshotTransfer {
    /// Begins a transfer at offset 0.
    pub fn new(from: NodeId, index: LogIndex, term: Term) -> SnapshotTransfer {
        SnapshotTransfer { from, index, term, next: 0, is_complete: false }
    }

    /// Returns true if a chunk with this source and snapshot belongs to the transfer.
    pub fn is_of(&self, from: NodeId, index: LogIndex, term: Term) -> bool {
        (self.from, self.index, self.term) == (from, index, term)
    }

    /// Counts a chunk and returns true if it continues the transfer.
    pub fn accept(&mut self, offset: u64, chunk: &SnapshotChunk) -> bool {
        let continues = offset == self.next && !self.is_complete;
        if continues {
            (self.next, self.is_complete) = (offset + chunk.data.len() as u64, chunk.done);
        }
        continues
    }
}
