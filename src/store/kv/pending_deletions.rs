//! Access to the bookkeeping of deletions that is still to be done.

use super::StateMachine;
use kvraft_types::Revision;

impl StateMachine {
    /// Does the bookkeeping for up to `keys` deleted keys. Each applied entry does a little of it;
    /// an idle replica calls this to finish sooner.
    pub fn finish_deletions(&mut self, keys: usize) {
        self.store.finish_deletions(keys);
    }

    /// True if no bookkeeping is left. Until then a snapshot takes long, because it has to finish
    /// it first, and [`StateMachine::state_hash`] is zero.
    pub fn is_finished(&self) -> bool {
        self.store.is_finished()
    }

    /// Returns the last revision up to which watches can read all changes. It is the current
    /// revision, unless a deletion is unfinished.
    pub fn watchable_revision(&self) -> Revision {
        self.store.watchable_revision()
    }

    /// Limits the bookkeeping that a deletion does itself to `keys` keys. Later entries do the
    /// rest.
    #[cfg(test)]
    pub(crate) fn set_eager_deletions(&mut self, keys: usize) {
        self.store.set_eager_deletions(keys);
    }
}
