//! Both ends of the transfer of a [`snapshot`](crate::raft::snapshot).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Config, SnapshotChunk, SnapshotMetadata, SnapshotTransfer};
use kvraft_types::{Instant, LogIndex, Term};

/// Snapshot that the leader is sending to a follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotSend {
    pub index: LogIndex,
    pub term: Term,
    /// Number of bytes that the follower has stored.
    bytes: u64,
    /// Position of the next chunk to send.
    next: u64,
    /// Number of chunks that may be in flight.
    window: u64,
    chunk: ChunkStage,
    /// Start of the timeout for the next response.
    pub since: Instant,
    /// Number of times that the follower has lost or rejected all chunks, up to [`MAX_RESTARTS`].
    pub restarts: u32,
}

/// Number of restarts after which the pause stops growing. It is then 16 election timeouts.
const MAX_RESTARTS: u32 = 6;

/// Maximum number of chunks in flight. With the default size, they fill a link of 100 Mbit/s with a
/// round trip of 300 ms.
pub const MAX_WINDOW: u64 = 16;

/// Stage of the next chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum ChunkStage {
    /// Waiting for room in the window.
    Waiting,
    /// Waiting for the end of the pause before a transfer starts over.
    Paused,
    /// Being read from disk.
    Reading,
    /// There is none, because the last chunk was sent.
    Finished,
}

impl SnapshotSend {
    /// Begins to send the snapshot whose last entry has this index and term.
    pub fn new(now: Instant, index: LogIndex, term: Term) -> SnapshotSend {
        let chunk = ChunkStage::Waiting;
        SnapshotSend { index, term, bytes: 0, next: 0, window: 1, chunk, since: now, restarts: 0 }
    }

    /// Returns the position of the next chunk to read from disk, if the window has room. A transfer
    /// that starts over changes to the `newest` snapshot.
    pub fn begin_read(&mut self, config: &Config, newest: &SnapshotMetadata) -> Option<u64> {
        let in_flight = self.next - self.bytes;
        let has_room = in_flight.div_ceil(config.snapshot_chunk_bytes.max(1) as u64) < self.window
            && in_flight < config.max_in_flight_bytes.max(1) as u64;
        if !has_room || self.chunk != ChunkStage::Waiting {
            return None;
        }
        if self.next == 0 && self.restarts > 0 {
            (self.index, self.term) = (newest.index, newest.term);
        }
        self.chunk = ChunkStage::Reading;
        Some(self.next)
    }

    /// Returns true if the transfer waits for this chunk of the snapshot `index`.
    pub fn is_reading(&self, index: LogIndex, offset: u64) -> bool {
        (self.index, self.next, self.chunk) == (index, offset, ChunkStage::Reading)
    }

    /// Records that the chunk which was read is on its way.
    pub fn note_sent(&mut self, now: Instant, chunk: &SnapshotChunk) {
        self.chunk = if chunk.done { ChunkStage::Finished } else { ChunkStage::Waiting };
        self.next += chunk.data.len() as u64;
        self.since = now;
    }

    /// Continues after the last chunk that the follower has acknowledged.
    pub fn retry(&mut self, now: Instant) {
        self.resume(now, self.bytes);
    }

    /// Continues with one chunk after the `bytes` that the follower has stored.
    fn resume(&mut self, now: Instant, bytes: u64) {
        let chunk = ChunkStage::Waiting;
        *self = SnapshotSend { bytes, next: bytes, window: 1, chunk, since: now, ..*self };
    }

    /// Handles the follower's report that it has stored `bytes`.
    pub fn acknowledge(&mut self, now: Instant, bytes: u64) {
        if self.bytes < bytes && bytes <= self.next {
            self.bytes = bytes;
            self.since = now;
            self.window = (self.window + 1).min(MAX_WINDOW);
        } else if bytes != self.bytes || self.window > 1 {
            // An unchanged position reports a gap, and only the first such report counts. The
            // follower may also have more than was sent, from an earlier attempt of this leader.
            self.resume(now, bytes);
        }
    }

    /// Handles the follower's report that it has nothing. Each chunk in flight causes such a
    /// report, so only the loss of acknowledged chunks counts as a further restart.
    pub fn start_over(&mut self, now: Instant) {
        let is_loss = self.bytes > 0;
        self.restarts = (self.restarts + u32::from(is_loss)).clamp(1, MAX_RESTARTS);
        self.acknowledge(now, 0);
        if is_loss && self.restarts > 1 {
            self.chunk = ChunkStage::Paused;
        }
    }

    /// Returns true if a response is overdue, or if the pause is over.
    pub fn is_due(&self, now: Instant, response_timeout: Duration) -> bool {
        let timeouts = match self.chunk {
            ChunkStage::Reading => return false,
            ChunkStage::Paused => 1 << self.restarts.saturating_sub(2),
            ChunkStage::Waiting | ChunkStage::Finished => 1,
        };
        now.since(self.since) > response_timeout * timeouts
    }
}

/// Snapshot that this server is receiving from a leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotReceive {
    pub transfer: SnapshotTransfer,
    /// Number of chunks that are being written.
    pub writing: u64,
}
