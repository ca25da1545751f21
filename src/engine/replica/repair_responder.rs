//! Answers to peers that [repair](super::repair) their logs.
//!
//! A peer relies on each answer, so answers rest only on what was *read* from this log. "Lacks" is
//! a vote to truncate the peer's log. A replica gives this answer only if its own log ends before
//! the index, or if it has read an entry of another term there. In all doubtful cases it answers
//! "cannot tell".

use super::active::ActiveReplica;
use super::{Output, PeerMessage, RepairVerdict};
use crate::storage::{Disk, SegmentLog};
use kvraft_consensus::types::{LogIndex, NodeId, Term};
use kvraft_consensus::{Consensus, Entry, SnapshotChunk};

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

/// Returns the verdict if it follows from the range of the log alone.
pub(super) fn verdict_from_range(
    request: EntryRequest,
    (first, last): (LogIndex, LogIndex),
    snapshot: LogIndex,
) -> Option<RepairVerdict> {
    if request.index > last {
        return Some(RepairVerdict::Lacks);
    }
    (request.index < first).then_some(RepairVerdict::CannotTell { compacted_to: snapshot })
}

/// Returns the verdict that follows from the result of the read.
pub(super) fn verdict_from_entry(request: EntryRequest, found: Option<Entry>) -> RepairVerdict {
    match found.filter(|entry| entry.index == request.index) {
        None => RepairVerdict::CannotTell { compacted_to: LogIndex(0) },
        Some(entry) if request.term.is_some_and(|term| term != entry.term) => RepairVerdict::Lacks,
        Some(entry) => RepairVerdict::Entry(entry),
    }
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

/// Answers to repairing peers while this replica takes part.
impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    pub(super) fn on_repair_request(&mut self, by: NodeId, index: LogIndex, term: Option<Term>) {
        let request = EntryRequest { by, index, term };
        let log = self.log.status();
        let range = (log.first_index, log.last_index);
        if let Some(verdict) = verdict_from_range(request, range, self.snapshots.newest()) {
            self.send_verdict(request, verdict);
        } else if self.reads.len() < MAX_READS {
            self.reads.push_back(ReadRecipient::Peer(request));
            self.log.read(index, index, 0);
        }
    }

    pub(super) fn on_snapshot_fetch(
        &mut self,
        by: NodeId,
        request: (LogIndex, Option<LogIndex>, u64),
    ) {
        self.snapshot_reads.asked(&mut self.log, by, request);
    }

    /// Answers a peer after the log was read. `found` is `None` if the read failed.
    pub(super) fn repair_read(&mut self, request: EntryRequest, found: Option<Entry>) {
        self.send_verdict(request, verdict_from_entry(request, found));
    }

    fn send_verdict(
        &mut self,
        EntryRequest { by, index, .. }: EntryRequest,
        verdict: RepairVerdict,
    ) {
        let is_committed = matches!(&verdict, RepairVerdict::Entry(it) if self.is_committed(it));
        let applied_term = self.applied_term;
        let verdict = match (verdict, &self.signing) {
            (RepairVerdict::Entry(entry), Some(signing)) => {
                RepairVerdict::Entry(signing.signer.repair_entry(entry))
            }
            (verdict, _) => verdict,
        };
        let message = PeerMessage::RepairReply { index, verdict, applied_term, is_committed };
        self.outputs.push(Output::Send { to: by, message });
    }

    /// True if `entry` is known to be committed. A leader may have replaced it since it was read.
    fn is_committed(&self, entry: &Entry) -> bool {
        entry.index <= self.machine.applied_index().min(self.core.status().durable_index)
            && self.log.next_known_term(entry.index) == Some((entry.index, entry.term))
    }
}
