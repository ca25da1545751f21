//! Log compaction, and snapshots that can be trusted.
//!
//! # Problem
//! A node that lacks discarded blocks needs a snapshot. No certificate covers a snapshot, and a
//! liar can send any state that it likes.
//!
//! # Rule
//! All nodes take their snapshots at the same indexes, each at the end of a block, and equal states
//! give equal files. The driver must ensure both. A node that is asked for discarded blocks offers
//! its newest snapshot by its digest. Once `f + 1` nodes make the same offer, at least one of them
//! is honest. The asking node then downloads the file from one of them. It completes the file only
//! if the digest matches, and otherwise turns to the next of them.
//!
//! The digest is computed chunk by chunk, so all nodes must use the same
//! [`snapshot_chunk_bytes`](kvraft_core_api::Config::snapshot_chunk_bytes).
//!
//! # What can go wrong
//! - One offer is believed. The liar's snapshot lacks a key, and an honest node now serves that
//!   state.
//! - The size is not part of the offer. The liar sends chunks until the disk is full.
//!
//! # Scripts
//! `a_snapshot_needs_two_witnesses`, `a_snapshot_replaces_an_abandoned_branch`.

mod download;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kvraft_core_api::{Effect, PersistedState, SnapshotChunk, SnapshotMetadata};
use kvraft_types::{Instant, LogIndex, NodeId, WriteId};
use serde::{Deserialize, Serialize};

use crate::{Block, Digest, Message, Simplex, View};
use download::{Download, Pace};

/// Number of the longest election timeouts after which a transfer without progress ends.
const TRANSFER_TIMEOUTS: u32 = 4;

/// Description of a snapshot, which is the same on all honest nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotOffer {
    /// Last index and view of the last block that the snapshot covers.
    pub index: LogIndex,
    pub view: View,
    pub content: Content,
}

/// Size and digest of a snapshot's file, or of its beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Content {
    pub bytes: u64,
    pub digest: Digest,
}

impl Content {
    fn extend(&mut self, chunk: &[u8]) {
        self.bytes += chunk.len() as u64;
        self.digest = Digest::of("snapshot", [&self.digest.0[..], chunk]);
    }
}

/// Own snapshots, and their transfers in both directions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Snapshots {
    /// Index and view of the newest snapshot; zeros if there is none.
    pub newest: (LogIndex, View),
    /// Last entry that the log has discarded.
    pub compacted: LogIndex,
    /// Last index and view of each block that was committed after the newest snapshot.
    block_ends: VecDeque<(LogIndex, View)>,
    /// Compactions that wait until the mark of their snapshot is durable.
    compactions: VecDeque<(WriteId, LogIndex)>,
    /// Offer of the newest snapshot once a peer has needed it, and true if its digest is complete.
    own_offer: Option<(SnapshotOffer, bool)>,
    /// Snapshot that each peer is downloading, and the time of its last request.
    uploads: BTreeMap<NodeId, (LogIndex, Instant)>,
    /// Peers for which a chunk is being read. A liar's requests must not queue up at the disk.
    reading: BTreeSet<NodeId>,
    /// Last offer of each peer.
    offers: BTreeMap<NodeId, SnapshotOffer>,
    download: Option<Download>,
    pace: Pace,
    /// Number of downloads since the start, which chooses the peer of the next.
    downloads: usize,
}

impl Snapshots {
    pub fn recover(saved: &PersistedState<Simplex>, committed: LogIndex) -> Snapshots {
        let runs = &saved.term_runs;
        let ends = runs.iter().skip(1).map(|run| run.0.previous()).chain([saved.last_index]);
        let blocks = ends.zip(runs).map(|(end, run)| (end, run.1));
        let is_after =
            |(end, _): &(LogIndex, View)| saved.snapshot.index < *end && *end <= committed;
        Snapshots {
            newest: (saved.snapshot.index, saved.snapshot.term),
            compacted: saved.log_start.0,
            block_ends: blocks.filter(is_after).collect(),
            ..Snapshots::default()
        }
    }

    pub fn block_committed(&mut self, block: &Block) {
        self.block_ends.push_back((block.last_index(), block.view()));
    }

    pub fn in_use(&self) -> BTreeSet<LogIndex> {
        self.uploads.values().map(|(index, _)| *index).collect()
    }

    fn replace_newest(&mut self, index: LogIndex, view: View) {
        self.block_ends.retain(|(end, _)| *end > index);
        (self.newest, self.own_offer) = ((index, view), None);
    }
}

impl Simplex {
    /// Marks a durable snapshot of this node in the log.
    pub(crate) fn snapshot_saved(&mut self, index: LogIndex) {
        assert!(index <= self.applying.applied, "a snapshot covers unapplied entries");
        if index <= self.snapshots.newest.0 {
            return;
        }
        let end = self.snapshots.block_ends.iter().find(|(end, _)| *end == index);
        let (_, term) = *end.expect("a snapshot ends at the end of a block");
        self.snapshots.replace_newest(index, term);
        let configuration = self.configuration.clone();
        self.draft().snapshot = Some(SnapshotMetadata { index, term, configuration });
        let to = LogIndex(index.0.saturating_sub(self.config.keep_entries));
        self.snapshots.compactions.push_back((self.requested, to));
    }

    pub(crate) fn compact(&mut self) {
        let durable = self.durable;
        while let Some((_, to)) = self.snapshots.compactions.pop_front_if(|it| it.0 <= durable) {
            self.discard_up_to(to);
        }
    }

    pub(crate) fn discard_up_to(&mut self, to: LogIndex) {
        let to = to.min(self.snapshots.newest.0);
        if to > self.snapshots.compacted {
            self.snapshots.compacted = to;
            self.effect(Effect::Compact { to });
        }
    }

    /// Offers the newest snapshot. The first request starts the computation of its digest, and a
    /// later one gets the offer.
    pub(crate) fn offer_snapshot(&mut self, peer: NodeId) {
        let (index, view) = self.snapshots.newest;
        match self.snapshots.own_offer {
            Some((offer, true)) => return self.send(peer, Message::SnapshotOffer(offer)),
            None if index > LogIndex(0) => {
                let offer = SnapshotOffer { index, view, content: Content::default() };
                self.snapshots.own_offer = Some((offer, false));
                self.read_chunk(self.id(), index, 0);
            }
            _ => {}
        }
        self.send(peer, Message::Blocks { blocks: Vec::new(), notarization: None });
    }

    pub(crate) fn serve_chunk(&mut self, now: Instant, peer: NodeId, index: LogIndex, offset: u64) {
        let is_continued = self.snapshots.uploads.get(&peer).is_some_and(|it| it.0 == index);
        let is_available = index == self.snapshots.newest.0 || is_continued;
        if is_available && self.snapshots.reading.insert(peer) {
            self.snapshots.uploads.insert(peer, (index, now));
            self.read_chunk(peer, index, offset);
        }
    }

    fn read_chunk(&mut self, to: NodeId, index: LogIndex, offset: u64) {
        let max_bytes = self.config.snapshot_chunk_bytes;
        self.effect(Effect::ReadSnapshot { to, index, offset, max_bytes });
    }

    pub(crate) fn snapshot_read(
        &mut self,
        to: NodeId,
        (index, offset): (LogIndex, u64),
        chunk: Option<SnapshotChunk>,
    ) {
        if to != self.id() {
            self.snapshots.reading.remove(&to);
            return chunk
                .map_or((), |chunk| self.send(to, Message::Snapshot { index, offset, chunk }));
        }
        let Some((offer, is_complete)) = &mut self.snapshots.own_offer else { return };
        if (offer.index, offer.content.bytes, *is_complete) != (index, offset, false) {
            return;
        }
        let Some(chunk) = chunk else {
            self.snapshots.own_offer = None;
            return;
        };
        offer.content.extend(&chunk.data);
        *is_complete = chunk.done;
        if !chunk.done {
            self.read_chunk(to, index, offset + chunk.data.len() as u64);
        }
    }

    /// Ends the transfers that make no progress.
    pub(crate) fn expire_transfers(&mut self, now: Instant) {
        let timeout = self.config.election_timeout.end * TRANSFER_TIMEOUTS;
        self.snapshots.uploads.retain(|_, (_, asked)| now < *asked + timeout);
        self.retry_download(now, timeout);
    }
}
