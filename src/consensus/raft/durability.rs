//! Tracking of disk writes.
//!
//! The core continues while the disk writes. So the log has two lengths: the entries that it
//! *contains*, and those that are *durable*. Only durable entries count in messages to other
//! servers (figure 2: persistent state is "updated on stable storage before responding to RPCs").
//!
//! Scripts: `a_vote_waits_for_the_disk`, `an_acknowledgement_waits_for_the_disk`.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::state::{HardState, Raft};
use crate::{Effect, Entry, Persist};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{LogIndex, WriteId};

/// Durable state and pending writes. See the [module](self).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Durability {
    /// Last durable log entry.
    pub index: LogIndex,
    /// Last write that was requested.
    pub asked: WriteId,
    /// Last write that is complete.
    pub done: WriteId,
    /// Write that contains the current hard state.
    pub hard_state: WriteId,
    /// Pending writes with entries or a snapshot's mark: the number of each write, and the last
    /// entry that it makes durable.
    pub(super) pending: VecDeque<(WriteId, LogIndex)>,
}

impl Durability {
    /// Returns the state after a start, when everything on disk is durable.
    pub fn recover(last_index: LogIndex) -> Durability {
        Durability {
            index: last_index,
            asked: WriteId(0),
            done: WriteId(0),
            hard_state: WriteId(0),
            pending: VecDeque::new(),
        }
    }

    /// Records the pending write `seq`, which makes the log durable up to `last`.
    pub fn add_pending(&mut self, seq: WriteId, last: LogIndex) {
        self.pending.push_back((seq, last));
    }

    /// Handles the completion of all writes up to `seq`.
    pub fn persisted(&mut self, seq: WriteId) {
        assert!(seq <= self.asked, "the disk reports a write that was never requested");
        self.done = self.done.max(seq);
        while let Some((_, last)) = self.pending.pop_front_if(|write| write.0 <= seq) {
            self.index = self.index.max(last);
        }
    }

    /// Returns the write that makes `index` durable; `None` if it already is.
    pub fn awaited_for(&self, index: LogIndex) -> Option<WriteId> {
        if index <= self.index {
            return None;
        }
        let covering = self.pending.iter().find(|(_, last)| *last >= index);
        Some(covering.map_or(self.asked, |(seq, _)| *seq))
    }

    /// Removes the entries from `index` on: pending writes no longer make them durable.
    ///
    /// This also applies if the same entry returns later:
    /// 1. Write 1 contains entry 5 of term 2, and is pending.
    /// 2. A leader of term 3 replaces entry 5 (write 2). A leader of term 4 restores the entry of
    ///    term 2 (write 3).
    /// 3. Write 1 completes. The log contains entry 5 of term 2, and write 1 contained it, too. But
    ///    after a crash the disk may contain write 2, and so a different entry 5.
    pub fn truncate_from(&mut self, index: LogIndex) {
        self.index = self.index.min(index.previous());
        for (_, last) in &mut self.pending {
            *last = (*last).min(index.previous());
        }
    }
}

impl Raft {
    /// Returns the disk write of the current step, and creates it if there is none.
    pub(super) fn draft(&mut self) -> &mut Persist<HardState> {
        self.draft.get_or_insert_with(|| {
            self.durability.asked = self.durability.asked.next();
            Persist {
                seq: self.durability.asked,
                snapshot: None,
                discard_log: false,
                truncate_from: None,
                entries: Vec::new(),
                hard_state: None,
            }
        })
    }

    /// Returns the effects of the current step: the disk write first, then those that may depend on
    /// it.
    pub(super) fn take_effects(&mut self) -> Vec<Effect<Raft>> {
        let Some(draft) = self.draft.take() else {
            return std::mem::take(&mut self.effects);
        };
        if let Some(last) = draft.entries.last() {
            self.durability.add_pending(draft.seq, last.index);
        } else if let Some(snapshot) = draft.snapshot.as_ref().filter(|_| draft.discard_log) {
            self.durability.add_pending(draft.seq, snapshot.index);
        }
        let mut effects = Vec::with_capacity(1 + self.effects.len());
        effects.push(Effect::Persist(draft));
        effects.append(&mut self.effects);
        effects
    }

    /// Removes all entries from `index` on. Must be called before this step appends any.
    pub(super) fn truncate_from(&mut self, index: LogIndex) {
        assert!(index > self.commit_index, "a committed entry is never removed");
        assert!(self.leading().is_none(), "a leader never removes entries (figure 3)");
        let removed = self.log.truncate_from(index);
        if self.has_bug(Bug::TruncationKeepsConfiguration) {
            removed
                .into_iter()
                .take(1)
                .for_each(|configuration| self.log.keep_configuration(configuration));
        }
        self.durability.truncate_from(index);
        let draft = self.draft();
        assert!(draft.entries.is_empty() && draft.truncate_from.is_none());
        draft.truncate_from = Some(index);
    }

    /// Appends one entry.
    pub(super) fn append(&mut self, entry: Entry) {
        self.log.append(entry.clone());
        self.draft().entries.push(entry);
    }
}
