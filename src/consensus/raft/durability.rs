//! Tracking of disk writes.
//!
//! The core continues while the disk writes. So the log has two lengths: the entries that it
//! *contains*, and those that are *durable*. Only durable entries count in messages to other
//! servers (figure 2: persistent state is "updated on stable storage before responding to RPCs").
//!
//! Scripts: `a_vote_waits_for_the_disk`, `an_acknowledgement_waits_for_the_disk`.

use super::state::{HardState, Raft};
use crate::{Effect, Entry, Persist};
use kvraft_types::LogIndex;
use kvraft_types::known_bugs::Bug;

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
