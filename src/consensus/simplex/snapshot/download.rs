//! The download of a snapshot that `f + 1` nodes have offered.
//!
//! A source must deliver a fixed number of chunks in each period, or the next one is asked. The
//! period doubles only when `f + 1` sources have been too slow, because one of them is honest. So a
//! slow link gets the time that it needs, and a liar cannot be much slower than an honest node.
//!
//! A node that cannot store the file, for example on a full disk, waits before its next download,
//! and twice as long each time.

use std::collections::BTreeSet;
use std::time::Duration;

use kvraft_core_api::{Effect, SnapshotChunk, SnapshotMetadata, SnapshotTransfer};
use kvraft_types::known_bugs::RepairBug;
use kvraft_types::{Instant, LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::{Content, SnapshotOffer};
use crate::apply::ApplyProgress;
use crate::chain::Chain;
use crate::{Message, Simplex};

/// Size below which a chunk is refused, unless it is the last or the setting is lower. A liar could
/// otherwise stretch a download by sending single bytes.
const MIN_CHUNK_BYTES: usize = 256 << 10;

const CHUNKS_PER_PERIOD: u64 = 4;
const MAX_DOUBLINGS: u32 = 5;

/// Speed that is required of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Pace {
    doublings: u32,
    /// Sources that were given up at this pace.
    abandoned: BTreeSet<NodeId>,
    /// Those of them that answered afterwards.
    slow: BTreeSet<NodeId>,
    /// Number of files that this node has rejected, and the end of the pause after the last.
    rejections: u32,
    paused_until: Instant,
}

impl Pace {
    fn note_rejection(&mut self, now: Instant, shortest_pause: Duration) {
        self.paused_until = now + shortest_pause * (1 << self.rejections);
        self.rejections = (self.rejections + 1).min(MAX_DOUBLINGS);
    }

    fn note_answer(&mut self, from: NodeId, tolerated: usize) {
        self.slow.extend(self.abandoned.take(&from));
        if self.slow.len() > tolerated {
            *self = Pace { doublings: (self.doublings + 1).min(MAX_DOUBLINGS), ..Pace::default() };
        }
    }
}

/// Snapshot that this node is receiving.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Download {
    offer: SnapshotOffer,
    transfer: SnapshotTransfer,
    received: Content,
    chunks: u64,
    /// Start of the current period.
    since: Instant,
    /// Time of the last request for the next chunk; `None` while the disk writes.
    asked: Option<Instant>,
}

impl Simplex {
    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        self.snapshots.download.is_some()
    }

    pub(crate) fn receive_offer(&mut self, now: Instant, from: NodeId, offer: SnapshotOffer) {
        self.fetch_refused(from);
        self.snapshots.offers.insert(from, offer);
        let equal = self.snapshots.offers.iter().filter(|(_, other)| **other == offer);
        let witnesses: Vec<NodeId> = equal.map(|(id, _)| *id).collect();
        if witnesses.len() <= self.voters.tolerated() || self.is_receiving_snapshot() {
            return;
        }
        if self.log_continues(&offer) {
            self.chain.decided = self.chain.decided.max(offer.view);
        } else if self.needs_snapshot(&offer) && now >= self.snapshots.pace.paused_until {
            self.snapshots.downloads += 1;
            let from = witnesses[self.snapshots.downloads % witnesses.len()];
            self.snapshots.pace.abandoned.remove(&from);
            let transfer = SnapshotTransfer::new(from, offer.index, offer.view);
            let received = Content::default();
            self.snapshots.download =
                Some(Download { offer, transfer, received, chunks: 0, since: now, asked: None });
            self.ask_for_chunk(now);
        }
    }

    /// Returns true if the log has the snapshot's last block, and a child that proves it notarized.
    /// A newer block alone proves nothing, because it may be on an abandoned branch.
    fn log_continues(&self, offer: &SnapshotOffer) -> bool {
        self.chain.written.iter().rev().skip(1).any(|(block, _)| block.view() == offer.view)
    }

    /// Returns true if the snapshot is useful, and discards no descendant that this node has voted
    /// for. It must not be ahead of the known finalization, which keeps the current view after it.
    fn needs_snapshot(&self, offer: &SnapshotOffer) -> bool {
        offer.view > self.chain.decided
            && offer.view <= self.certificates.finalized_view()
            && !self.log_continues(offer)
    }

    fn ask_for_chunk(&mut self, now: Instant) {
        let Some(download) = &mut self.snapshots.download else { return };
        download.asked = Some(now);
        let SnapshotTransfer { from: to, index, next: offset, .. } = download.transfer;
        self.send(to, Message::FetchSnapshot { index, offset });
    }

    /// Repeats a request that may have been lost, or gives up. `timeout` is the shortest period.
    pub(super) fn retry_download(&mut self, now: Instant, timeout: Duration) {
        let Some(Download { transfer, since, asked: Some(last), .. }) = self.snapshots.download
        else {
            return;
        };
        if now >= since + timeout * (1 << self.snapshots.pace.doublings) {
            self.snapshots.pace.abandoned.insert(transfer.from);
            self.snapshots.download = None;
        } else if now >= last + self.config.election_timeout.start {
            self.ask_for_chunk(now);
        }
    }

    pub(crate) fn receive_chunk(
        &mut self,
        from: NodeId,
        (index, offset): (LogIndex, u64),
        chunk: SnapshotChunk,
    ) {
        self.snapshots.pace.note_answer(from, self.voters.tolerated());
        let Some(download) = self.snapshots.download.as_mut().filter(|it| it.asked.is_some())
        else {
            return;
        };
        let Download { offer, transfer, received, .. } = download;
        if !transfer.is_of(from, index, offer.view) || !transfer.accept(offset, &chunk) {
            return;
        }
        received.extend(&chunk.data);
        let is_valid = match chunk.done {
            true => *received == offer.content,
            false => {
                chunk.data.len() >= self.config.snapshot_chunk_bytes.min(MIN_CHUNK_BYTES)
                    && received.bytes <= offer.content.bytes
            }
        };
        let term = offer.view;
        if is_valid {
            download.asked = None;
            self.effect(Effect::WriteSnapshot { index, term, offset, chunk });
        } else {
            self.snapshots.download = None;
            let why = format!("its snapshot of index {index} differs from the one that it offered");
            self.effect(Effect::PeerRejected { from, why });
        }
    }

    pub(crate) fn snapshot_written(&mut self, now: Instant, index: LogIndex, bytes: u64) {
        let Some(download) = &mut self.snapshots.download else { return };
        if (download.offer.index, download.received.bytes) == (index, bytes) {
            download.chunks += 1;
            if download.chunks.is_multiple_of(CHUNKS_PER_PERIOD) {
                download.since = now;
            }
            self.ask_for_chunk(now);
        } else {
            self.snapshots.download = None;
        }
    }

    pub(crate) fn snapshot_rejected(&mut self, now: Instant, index: LogIndex) {
        if self.snapshots.download.take_if(|download| download.offer.index == index).is_some()
            && !self.config.bugs.is(RepairBug::SimplexSnapshotRefetched)
        {
            self.snapshots.pace.note_rejection(now, self.config.election_timeout.start);
        }
    }

    /// Replaces the log with a snapshot that is complete, verified and durable.
    pub(crate) fn snapshot_received(&mut self, snapshot: SnapshotMetadata) {
        let (index, view) = (snapshot.index, snapshot.term);
        let download = self.snapshots.download.take_if(|download| download.offer.index == index);
        if !download.is_some_and(|download| self.needs_snapshot(&download.offer)) {
            return;
        }
        let blocks = std::mem::take(&mut self.chain.blocks);
        self.chain = Chain { blocks, ..Chain::starting_after(view, index) };
        self.applying = ApplyProgress::starting_after(view, index);
        self.snapshots.replace_newest(index, view);
        self.snapshots.compacted = index;
        self.snapshots.pace = Pace::default();
        self.forget_settled();
        let draft = self.draft();
        (draft.snapshot, draft.discard_log) = (Some(snapshot), true);
        self.effect(Effect::InstallSnapshot { index });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_liar_alone_cannot_extend_the_period() {
        let mut pace = Pace::default();
        let doublings = [1, 1, 1, 2].map(|source| {
            pace.abandoned.insert(NodeId(source));
            pace.note_answer(NodeId(source), 1);
            pace.doublings
        });
        assert_eq!(doublings, [0, 0, 0, 1]);
    }
}
