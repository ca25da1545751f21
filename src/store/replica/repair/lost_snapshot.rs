//! Replacement of a snapshot that is damaged or missing at the start.
//!
//! # The problem
//! The replica has no state. Its log is intact, and it must keep that log, because it has
//! acknowledged the entries. A peer's snapshot may end before this log begins. That peer may be
//! unable to take a newer one: without this replica's vote, it may never learn what is committed.
//!
//! # The rule
//! Any intact earlier state, the *base*, will do if the entries after it are at hand. The empty
//! state is a base too. The replica closes the gap between its base and its log from both sides:
//!
//! ```text
//!   base ─────────────── gap ─────────────── fetched entries │ own log …
//!     └─► a peer's snapshot replaces it      ◄─┘ grow backwards
//! ```
//!
//! If there is no gap, the replica needs no peer. Once the gap is closed, the log is rewritten to
//! continue from the base, and the core replays it. A peer's snapshot that is not older than the
//! lost one is adopted instead.
//!
//! The entries in the gap are committed, but their terms are unknown. So they are taken only from a
//! peer that has the *anchor* on its disk: the first entry whose term this log knows. That peer's
//! earlier entries are the same as this log's were (Log Matching), and it never removes them.
//!
//! If peers may lie, the replica believes neither their snapshots nor their entries. It
//! [removes its log](crate::witnessed_repair), and the core fetches the state with proofs.

use std::collections::{BTreeMap, BTreeSet};

use super::{FOUNDING, REQUEST_BATCH};
use kvraft_core_api::{Entry, Payload, SnapshotMetadata};
use kvraft_storage::snapshot_repair::{self, UnusableSnapshot};
use kvraft_storage::{Disk, LogError, Recovered, SegmentLog};
use kvraft_types::known_bugs::{EnabledBug, RepairBug};
use kvraft_types::{LogIndex, NodeId, Term};

/// Term of the founding entry.
const FOUNDING_TERM: Term = Term(1);

/// Progress of the replacement.
pub(crate) struct LostSnapshot {
    pub unusable: UnusableSnapshot,
    pub anchor: (LogIndex, Term),
    base: SnapshotMetadata,
    /// Last entry that is neither in the log nor fetched.
    gap_end: LogIndex,
    /// Entries from peers. They are fewer than a peer's log holds.
    fetched: BTreeMap<LogIndex, Entry>,
    /// Peers that have the anchor.
    sources: BTreeSet<NodeId>,
    /// Counter that selects the source to ask.
    turn: usize,
    /// First entry of the latest batch of requests.
    batch_start: LogIndex,
    /// True if the replica's own data left a gap.
    pub needs_peers: bool,
}

impl LostSnapshot {
    /// Verifies the marked snapshot of a log that was just opened. Returns `None` if it is intact.
    pub fn find(
        log: &mut SegmentLog<impl Disk>,
        recovered: &Recovered,
        bugs: EnabledBug,
    ) -> Result<Option<LostSnapshot>, LogError> {
        let index = recovered.snapshot.index;
        if index == LogIndex(0) {
            return Ok(None);
        }
        let verified = match snapshot_repair::damage(log, index) {
            Some(_) => Ok(()),
            None => log.load_snapshot(index, &mut |_| Ok(())).map(drop),
        };
        let Some(unusable) = snapshot_repair::damage(log, index).cloned() else {
            return verified.map(|()| None);
        };
        snapshot_repair::suspend(log);
        let mut older = log.snapshots().into_iter().rev();
        let base = older.find_map(|(index, _)| log.load_snapshot(index, &mut |_| Ok(())).ok());
        let base = base.unwrap_or_default();
        let gap_end = match bugs.is(RepairBug::LogNotReplayed) {
            true => index,
            false => log.status().first_index.previous(),
        };
        Ok(Some(LostSnapshot {
            unusable,
            anchor: recovered.log_start,
            needs_peers: base.index < gap_end,
            base,
            gap_end,
            fetched: BTreeMap::new(),
            sources: BTreeSet::new(),
            turn: 0,
            batch_start: gap_end.next(),
        }))
    }

    /// Returns the last entry of the gap, which a snapshot must cover; `None` without a gap.
    pub fn gap_end(&self) -> Option<LogIndex> {
        (self.base.index < self.gap_end).then_some(self.gap_end)
    }

    /// Returns the first entry of the gap.
    pub fn gap_start(&self) -> LogIndex {
        self.base.index.next()
    }

    /// Takes a received snapshot that is older than the lost one.
    pub fn offer_base(&mut self, mark: SnapshotMetadata) {
        if mark.index > self.base.index {
            self.base = mark;
        }
    }

    /// Takes an entry of a peer. Returns true if the next batch of requests is due.
    pub fn offer_entry(&mut self, from: NodeId, entry: &Entry) -> bool {
        let is_anchor = (entry.index, entry.term) == self.anchor;
        let is_first_source = is_anchor && self.sources.insert(from) && self.sources.len() == 1;
        if self.sources.contains(&from) && (self.batch_start..=self.gap_end).contains(&entry.index)
        {
            self.fetched.insert(entry.index, entry.clone());
            while self.fetched.contains_key(&self.gap_end) {
                self.gap_end = self.gap_end.previous();
            }
            return self.gap_end < self.batch_start;
        }
        is_first_source
    }

    /// Returns the last entries of the gap, and the peer to ask for them.
    pub fn next_batch(&mut self) -> Option<(NodeId, Vec<LogIndex>)> {
        let end = self.gap_end()?;
        let source = *self.sources.iter().nth(self.turn % self.sources.len().max(1))?;
        let start = LogIndex(end.next().0.saturating_sub(REQUEST_BATCH as u64));
        self.batch_start = start.max(self.gap_start());
        let batch = (self.batch_start.0..=end.0).map(LogIndex);
        Some((source, batch.filter(|index| !self.fetched.contains_key(index)).collect()))
    }

    /// Turns to the next source, because this one may be down or may have compacted the entries.
    pub fn change_source(&mut self) {
        self.turn += 1;
    }

    /// Makes `log` independent of the lost snapshot `mark`. If a gap is left, that removes all
    /// entries but the founding one.
    pub fn replace_in(self, log: &mut SegmentLog<impl Disk>, mark: SnapshotMetadata) {
        if self.gap_end().is_none() {
            return snapshot_repair::rewind(log, self.base, self.fetched.into_values());
        }
        // Only a group whose members never change gets here.
        let payload = Payload::Configuration(mark.configuration);
        snapshot_repair::reset(log, Entry { term: FOUNDING_TERM, index: FOUNDING, payload });
    }
}
