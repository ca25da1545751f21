//! Progress of a repair: decisions on damaged entries, and the download of a snapshot.

use super::RepairingReplica;
use crate::repair_decision::{Gap, Peers, RepairAction};
use crate::snapshot_notice::{Replacement, SnapshotNotice};
use crate::{Output, PeerMessage, RepairVerdict};
use kvraft_core_api::{Consensus, SnapshotChunk, SnapshotMetadata};
use kvraft_storage::Disk;
use kvraft_types::known_bugs::RepairBug;
use kvraft_types::{LogIndex, NodeId, Term};

impl<C: Consensus, D: Disk> RepairingReplica<C, D> {
    /// Records whether `peer` is ahead of this log. A change discards its earlier answers.
    pub(super) fn note_applied_term(&mut self, peer: NodeId, applied_term: Term) {
        let last_term =
            *kvraft_storage::possible_terms(&self.log, self.log.status().last_index).end();
        let is_ahead = match Self::LOG_MATCHING {
            true => applied_term > last_term,
            false => applied_term >= self.known_commit.0,
        };
        let has_changed = match is_ahead && self.peers().contains(&peer) {
            true => self.ahead.insert(peer),
            false => self.ahead.remove(&peer),
        };
        if has_changed {
            for replies in self.replies.values_mut() {
                replies.remove(&peer);
            }
        }
    }

    /// Decides on the first damaged entry, which is at `index`.
    pub(super) fn decision(&self, index: LogIndex) -> RepairAction {
        let before = &self.configuration_before(index).voters;
        let is_founding = before.is_empty();
        let founders = self.configurations.first().map(|(_, founding)| &founding.voters);
        let voters = founders.filter(|_| is_founding).unwrap_or(before);
        let gap = Gap {
            index,
            terms: kvraft_storage::possible_terms(&self.log, index),
            previous_term: self.term_at(index.previous()),
            follows_snapshot: index.previous() <= self.snapshot.index,
            next_known: kvraft_storage::next_known_term(&self.log, index).map(|(at, _)| at),
            committed_term: self.committed.get(&index).copied(),
            is_founding,
        };
        let later = self.configurations.iter().filter(|it| it.0 > index).map(|it| &it.1);
        let possible_leaders = later
            .chain([self.configuration_before(index)])
            .flat_map(|it| &it.members() - &it.learners)
            .filter(|id| *id != self.id)
            .collect();
        let majority = C::FAULT_MODEL.quorum(voters.len());
        let quorum = match self.options.consensus.bugs.is(RepairBug::RepairNeedsMajority) {
            true => majority,
            false => voters.len().saturating_sub(majority) + 1,
        };
        let peers = Peers { voters, quorum, possible_leaders, ahead: &self.ahead };
        gap.decide(&peers, &self.replies)
    }

    /// Returns the entry that a snapshot must cover to advance the repair: the end of the gap that
    /// a lost snapshot has left, or else the first damaged entry. If its term is unknown, the entry
    /// before it is enough, because this log and the peers' logs then agree up to the damage.
    fn snapshot_target(&self) -> Option<LogIndex> {
        if let Some(end) = self.gap_end() {
            return Some(end);
        }
        let first = self.log.damaged().into_iter().next()?;
        let previous = first.index.previous();
        let needs_previous = first.term.is_none() && previous > self.snapshot.index;
        Some(if needs_previous { previous } else { first.index })
    }

    /// True if a peer has reported that a snapshot covers `index`.
    fn is_compacted(&self, index: LogIndex) -> bool {
        let nearby = self.replies.range(index.previous()..=index);
        nearby.flat_map(|(_, replies)| replies).any(|(_, verdict)| {
            matches!(verdict, RepairVerdict::CannotTell { compacted_to } if *compacted_to >= index)
})
    }

    /// Requests entries from the gap that a lost snapshot has left, unless a snapshot is arriving.
    pub(super) fn fetch_gap(&mut self) {
        if self.fetch.progress().is_some()
            || self.options.consensus.bugs.is(RepairBug::EntriesNotFetched)
        {
            return;
        }
        let Some((to, batch)) = self.lost.as_mut().and_then(|lost| lost.next_batch()) else {
            return;
        };
        for index in batch {
            let message = PeerMessage::RepairRequest { index, term: None };
            self.outputs.push(Output::Send { to, message });
        }
    }

    /// Requests a snapshot if this replica's own is lost, or if a peer has compacted an entry that
    /// the repair needs.
    pub(super) fn fetch_snapshot_if_needed(&mut self) {
        let is_needed = |target: &LogIndex| self.gap_end().is_some() || self.is_compacted(*target);
        let Some(target) = self.snapshot_target().filter(is_needed) else { return };
        // Other peers may have a snapshot as well, possibly a newer one.
        let candidates: Vec<NodeId> = self.peers().into_iter().collect();
        if let Some((to, message)) = self.fetch.ask(target, &candidates) {
            self.outputs.push(Output::Send { to, message });
        }
    }

    /// Handles a part of a snapshot.
    pub(super) fn on_chunk(
        &mut self,
        from: NodeId,
        of: (LogIndex, Term),
        offset: u64,
        chunk: SnapshotChunk,
    ) {
        let is_wanted = self.snapshot_target().is_some_and(|target| of.0 >= target)
            && self.peers().contains(&from);
        if is_wanted && self.fetch.takes(from, of, offset, &chunk) {
            self.log.receive_snapshot(of.0, of.1, offset, chunk);
        }
    }

    /// Requests the next part after `bytes` of the snapshot have become durable.
    pub(super) fn on_chunk_written(&mut self, index: LogIndex, bytes: u64) {
        let Some(target) = self.snapshot_target() else { return };
        if let Some((to, message)) = self.fetch.written(target, index, bytes) {
            self.outputs.push(Output::Send { to, message });
        }
    }

    /// Uses a received snapshot in place of the entries that it covers. If the snapshot is
    /// unusable, a newer one may work, or another member may return.
    pub(super) fn adopt(&mut self, mark: SnapshotMetadata) {
        self.fetch.over();
        if let Some(lost) = self.lost.as_mut().filter(|_| mark.index < self.snapshot.index) {
            lost.offer_base(mark);
        } else if self.log.adopt_snapshot(&mark).is_ok() {
            if self.lost.take().is_some() {
                self.notices.push(SnapshotNotice::Replaced(Replacement::Peers));
            }
            (self.log_start, self.term_runs) = self.log.terms();
            let kept = mark.index.next()..=self.log.status().last_index;
            self.configurations.retain(|(at, _)| kept.contains(at));
            self.repaired.retain(|index, _| kept.contains(index));
            self.replies.clear();
            self.snapshot = mark;
            self.outputs.push(Output::Configuration(self.newest_configuration().clone()));
        }
    }
}
