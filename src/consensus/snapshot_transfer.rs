//! The order of a snapshot's chunks, which the network may lose, repeat or reorder.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use kvraft_types::{LogIndex, NodeId, Term};

/// Part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotChunk {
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
    pub index: LogIndex,
    pub term: Term,
    /// Offset of the next chunk.
    pub next: u64,
    /// True while the complete snapshot is being written and verified.
    pub is_complete: bool,
}

impl SnapshotTransfer {
    pub fn new(from: NodeId, index: LogIndex, term: Term) -> SnapshotTransfer {
        SnapshotTransfer { from, index, term, next: 0, is_complete: false }
    }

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
