//! Sequences of disk operations, and their purposes.
//!
//! [`writer`](super::writer) explains why an I/O chain submits one operation at a time, and what it
//! does if there is no space.

use std::collections::VecDeque;

use crate::consensus::SnapshotMark;
use crate::types::{Instant, LogIndex, NodeId, Seq};

use super::disk::{Disk, Operation, OperationId};
use super::report::LogEvent;
use super::segments::Segment;
use super::snapshot_format::SnapshotDecoder;

/// Purpose of an I/O chain.
pub enum Purpose {
    Group {
        seq: Seq,
        persists: u64,
        bytes: u64,
        /// Last entry covered by the newest snapshot mark in the group.
        mark: Option<LogIndex>,
    },
    /// Group that consists of a durable mark only.
    IdleMark,
    ChangeSegment(Segment),
    Allocation {
        size: u64,
    },
    /// Background job that reports this event at its end.
    Report(Option<LogEvent>),
    /// Background job that gives a snapshot its name.
    Name {
        snapshot: SnapshotMark,
        bytes: u64,
        event: LogEvent,
    },
    /// Background job that reads a received snapshot back.
    Verify(Box<Verification>),
    /// Background job that reads a chunk of a snapshot for a peer.
    Send {
        to: NodeId,
        index: LogIndex,
        offset: u64,
        /// Length of the whole file in bytes.
        total: u64,
    },
    /// Background job that reads a part of a snapshot for the state machine.
    Part {
        index: LogIndex,
        at: u64,
    },
}

/// Verification of a received snapshot.
pub struct Verification {
    /// Mark that the leader has announced.
    pub announced: SnapshotMark,
    pub decoder: SnapshotDecoder,
    /// Mark in the file itself; known once the header was read.
    pub found: Option<SnapshotMark>,
    /// Number of bytes read so far.
    pub offset: u64,
    /// Length of the file in bytes.
    pub total: u64,
}

/// Operations that are performed one after the other.
pub struct Script {
    /// Remaining operations. The first one is in flight or waits for its next attempt.
    operations: VecDeque<Operation>,
    state: ScriptState,
    /// True if the first operation failed for lack of space and has not succeeded since.
    blocked: bool,
    pub purpose: Purpose,
}

enum ScriptState {
    UnderWay(OperationId),
    RetryAt(Instant),
    Finished,
}

impl Script {
    pub fn start<D: Disk>(disk: &mut D, operations: Vec<Operation>, purpose: Purpose) -> Script {
        let operations = VecDeque::from(operations);
        let mut script =
            Script { operations, state: ScriptState::Finished, blocked: false, purpose };
        script.submit(disk);
        script
    }

    /// Submits the first operation, also when it is repeated.
    pub fn submit<D: Disk>(&mut self, disk: &mut D) {
        self.state = match self.operations.front() {
            Some(operation) => ScriptState::UnderWay(disk.submit(operation.clone())),
            None => ScriptState::Finished,
        };
    }

    /// Removes the first operation, which has succeeded, and submits the next one. Returns the
    /// removed operation.
    pub fn advance<D: Disk>(&mut self, disk: &mut D) -> Option<Operation> {
        self.blocked = false;
        let done = self.operations.pop_front();
        self.submit(disk);
        done
    }

    /// Returns the operation that is in flight or waits for its next attempt.
    pub fn operation(&self) -> Option<&Operation> {
        self.operations.front()
    }

    /// Replaces the operation that failed.
    pub fn replace(&mut self, operation: Operation) {
        self.operations.pop_front();
        self.operations.push_front(operation);
    }

    /// Schedules the next attempt for `at`, because there was no space.
    pub fn wait(&mut self, at: Instant) {
        self.blocked = true;
        self.state = ScriptState::RetryAt(at);
    }

    pub fn waits_for(&self, id: OperationId) -> bool {
        matches!(self.state, ScriptState::UnderWay(under_way) if under_way == id)
    }

    pub fn is_finished(&self) -> bool {
        matches!(self.state, ScriptState::Finished)
    }

    pub fn is_blocked(&self) -> bool {
        self.blocked
    }

    pub fn retry_at(&self) -> Option<Instant> {
        match self.state {
            ScriptState::RetryAt(at) => Some(at),
            ScriptState::UnderWay(_) | ScriptState::Finished => None,
        }
    }

    /// Returns the size in bytes of the group that the chain writes, or 0 if it writes none.
    pub fn group_bytes(&self) -> u64 {
        match self.purpose {
            Purpose::Group { bytes, .. } => bytes,
            _ => 0,
        }
    }
}
