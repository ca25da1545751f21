//! Answers to peers that [repair](super::repair) their logs.
//!
//! A peer relies on each answer, so answers rest only on what was *read* from this log. "Lacks" is
//! a vote to truncate the peer's log. A replica gives this answer only if its own log ends before
//! the index, or if it has read an entry of another term there. In all doubtful cases it answers
//! "cannot tell".

use std::collections::VecDeque;

use super::{Output, PeerMessage, RepairVerdict};
use kvraft_core_api::{Config, Entry, SnapshotChunk};
use kvraft_storage::{Disk, SegmentLog};
use kvraft_types::{LogIndex, NodeId, Term};

/// Maximum number of concurrent reads for peers. Further requests get no answer, and the peers
/// repeat them.
pub(super) const MAX_READS: usize = 256;

/// Request of a peer for one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryRequest {
    pub by: NodeId,
    pub index: LogIndex,
    pub term: Option<Term>,
}

/// Recipient of the result of a log read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadRecipient {
    Core,
    Peer(EntryRequest),
}

/// Parts of snapshots that are being read for repairing peers.
#[derive(Debug)]
pub struct SnapshotReads {
    pending: Vec<(NodeId, LogIndex, u64)>,
    max_bytes: usize,
}

impl SnapshotReads {
    /// Creates an empty set of reads of at most `max_bytes` each.
    pub fn new(max_bytes: usize) -> SnapshotReads {
        SnapshotReads { pending: Vec::new(), max_bytes }
    }

    /// Starts to read part of a snapshot that covers the requested entry. Without such a snapshot
    /// the peer gets no answer and asks others.
    pub fn asked<D: Disk>(
        &mut self,
        log: &mut SegmentLog<D>,
        by: NodeId,
        (covers, wanted, offset): (LogIndex, Option<LogIndex>, u64),
    ) {
        let here = log.snapshots();
        let is_here = |index: &LogIndex| here.iter().any(|(there, _)| there == index);
        let (index, offset) = match wanted.filter(is_here) {
            Some(index) => (index, offset),
            None => (here.last().map_or(LogIndex(0), |(index, _)| *index), 0),
        };
        if index >= covers && index > LogIndex(0) && self.pending.len() < MAX_READS {
            self.pending.push((by, index, offset));
            log.read_snapshot(by, index, offset, self.max_bytes);
        }
    }

    /// Sends a part that was read to the repairing peer that requested it. Returns false if no
    /// repairing peer did.
    pub fn read<D: Disk, M>(
        &mut self,
        log: &SegmentLog<D>,
        (to, index, offset): (NodeId, LogIndex, u64),
        chunk: Option<&SnapshotChunk>,
        outputs: &mut Vec<Output<M>>,
    ) -> bool {
        let position = self.pending.iter().position(|read| *read == (to, index, offset));
        let Some(position) = position else { return false };
        self.pending.swap_remove(position);
        if let (Some(term), Some(chunk)) = (log.snapshot_term(index), chunk.cloned()) {
            let message = PeerMessage::SnapshotReply { index, term, offset, chunk };
            outputs.push(Output::Send { to, message });
        }
        true
    }
}

/// Reads of the log for repairing peers, in one order with those for the core.
pub(super) struct RepairResponder {
    pub reads: VecDeque<ReadRecipient>,
    pub snapshots: SnapshotReads,
    /// True while the log may lack entries that it has acknowledged.
    pub has_lost_entries: bool,
}

impl RepairResponder {
    pub fn new(config: &Config) -> RepairResponder {
        let snapshots = SnapshotReads::new(config.snapshot_chunk_bytes);
        RepairResponder { reads: VecDeque::new(), snapshots, has_lost_entries: false }
    }

    /// Returns the verdict on an entry that the log does not have.
    fn absent(&self) -> RepairVerdict {
        match self.has_lost_entries {
            true => RepairVerdict::CannotTell { compacted_to: LogIndex(0) },
            false => RepairVerdict::Lacks,
        }
    }

    /// Returns the verdict if it needs no read, and otherwise starts one.
    pub fn ask(
        &mut self,
        log: &mut SegmentLog<impl Disk>,
        request: EntryRequest,
        snapshot: LogIndex,
    ) -> Option<RepairVerdict> {
        let (index, status) = (request.index, log.status());
        if index > status.last_index {
            return Some(self.absent());
        } else if index < status.first_index {
            return Some(RepairVerdict::CannotTell { compacted_to: snapshot });
        } else if log.damaged().iter().any(|damaged| damaged.index == index) {
            return Some(RepairVerdict::CannotTell { compacted_to: LogIndex(0) });
        }
        // On a slow disk, repeated requests would fill the queue in which the core waits too.
        let recipient = ReadRecipient::Peer(request);
        if self.reads.len() < MAX_READS && !self.reads.contains(&recipient) {
            self.reads.push_back(recipient);
            log.read(index, index, 0);
        }
        None
    }

    /// Returns the verdict that follows from the oldest read, unless that was for the core.
    pub fn read(&mut self, entries: &[Entry]) -> Option<(EntryRequest, RepairVerdict)> {
        let ReadRecipient::Peer(request) = self.reads.pop_front()? else { return None };
        let verdict = match entries.first().filter(|entry| entry.index == request.index) {
            None => RepairVerdict::CannotTell { compacted_to: LogIndex(0) },
            Some(entry) if request.term.is_some_and(|term| term != entry.term) => self.absent(),
            Some(entry) => RepairVerdict::Entry(entry.clone()),
        };
        Some((request, verdict))
    }
}
