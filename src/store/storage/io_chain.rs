//! Sequences of disk operations, and their purposes.
//!
//! [`writer`](super::writer) explains why an I/O chain submits one operation at a time, and what it
//! does if there is no space.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use super::api::LogEvent;
use super::disk::{Disk, Operation, OperationId};
use super::segments::ActiveSegment;
use super::snapshot_file::{BlockChecksums, SnapshotFile};
use super::snapshot_format::SnapshotDecoder;
use kvraft_core_api::SnapshotMetadata;
use kvraft_types::{Instant, LogIndex, NodeId, WriteId};

/// Delay before an operation that failed for lack of space is retried.
pub(super) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Disk and clock that the parts of a log share, and the events that they have produced.
pub struct LogIo<D> {
    pub disk: D,
    pub now: Instant,
    pub events: Vec<LogEvent>,
}

/// Purpose of an I/O chain.
pub enum Purpose {
    Group {
        seq: WriteId,
        persists: u64,
        bytes: u64,
        /// Last entry covered by the newest snapshot mark in the group.
        mark: Option<LogIndex>,
    },
    /// Group that consists of a durable mark only.
    IdleMark,
    ChangeSegment(ActiveSegment),
    Allocation {
        size: u64,
    },
    /// Background job that reports this event at its end.
    Report(Option<LogEvent>),
    /// Background job that gives a snapshot its name.
    Name {
        file: Box<SnapshotFile>,
        event: LogEvent,
    },
    /// Background job that reads a received snapshot back.
    Verify(Box<Verification>),
    /// Background job that reads a chunk of a snapshot for a peer.
    Send {
        to: NodeId,
        wanted: Range<u64>,
        read: BlockRead,
    },
    /// Background job that reads a piece of a snapshot only to verify it.
    Check(BlockRead),
    /// Background job that reads a part of a snapshot for the state machine.
    Part {
        index: LogIndex,
        at: u64,
    },
}

/// Read of whole blocks of a snapshot.
pub struct BlockRead {
    pub index: LogIndex,
    pub blocks: Range<u64>,
    /// Length of the whole file in bytes.
    pub total: u64,
}

/// Verification of a received snapshot.
pub struct Verification {
    /// Mark that the leader has announced.
    pub announced: SnapshotMetadata,
    pub decoder: SnapshotDecoder,
    pub checksums: BlockChecksums,
    /// Mark in the file itself; known once the header was read.
    pub found: Option<SnapshotMetadata>,
    /// Number of bytes read so far.
    pub offset: u64,
    /// Length of the file in bytes.
    pub total: u64,
}

/// Operations that are performed one after the other.
pub struct IoChain {
    /// Remaining operations. The first one is in flight or waits for its next attempt.
    operations: VecDeque<Operation>,
    state: ChainState,
    /// True if the first operation failed for lack of space and has not succeeded since.
    blocked: bool,
    pub purpose: Purpose,
}

enum ChainState {
    InFlight(OperationId),
    RetryAt(Instant),
    Finished,
}

impl IoChain {
    pub fn start<D: Disk>(disk: &mut D, operations: Vec<Operation>, purpose: Purpose) -> IoChain {
        let operations = VecDeque::from(operations);
        let mut chain =
            IoChain { operations, state: ChainState::Finished, blocked: false, purpose };
        chain.submit(disk);
        chain
    }

    /// Submits the first operation, also when it is repeated.
    pub fn submit<D: Disk>(&mut self, disk: &mut D) {
        self.state = match self.operations.front() {
            Some(operation) => ChainState::InFlight(disk.submit(operation.clone())),
            None => ChainState::Finished,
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
        self.state = ChainState::RetryAt(at);
    }

    /// Repeats the operation that found no space, if its time has come.
    pub fn retry(&mut self, io: &mut LogIo<impl Disk>) {
        if self.retry_at().is_some_and(|at| at <= io.now) {
            self.submit(&mut io.disk);
        }
    }

    pub fn waits_for(&self, id: OperationId) -> bool {
        matches!(self.state, ChainState::InFlight(in_flight) if in_flight == id)
    }

    pub fn is_finished(&self) -> bool {
        matches!(self.state, ChainState::Finished)
    }

    pub fn is_blocked(&self) -> bool {
        self.blocked
    }

    pub fn retry_at(&self) -> Option<Instant> {
        match self.state {
            ChainState::RetryAt(at) => Some(at),
            ChainState::InFlight(_) | ChainState::Finished => None,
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
