//! Revocation of a lease, in steps if it has many keys.
//!
//! # The problem
//! The keys of a lease may lie scattered between others. Unlike a [range](super::deletion), they
//! must then be cut out one by one, and a million of them take a second. All of them must still
//! disappear at the same revision.
//!
//! # The rule
//! The replica applies such an entry to a *copy* of its state, where the revocation is only
//! *staged*. It then cuts out [`KEYS_PER_STEP`] keys of the copy in each turn. When the last is
//! gone, the copy becomes the state. Readers never see the copy before, and later entries wait.

use super::inline_key::InlineKey;
use super::key_index::LiveKey;
use super::tree::Tree;
use super::{ChangeCounter, RevisionLog, Store};
use crate::Refusal;
use kvraft_types::LeaseId;

/// Number of keys that one step cuts out, which takes a millisecond or two.
pub const KEYS_PER_STEP: usize = 2048;

/// Progress of a staged revocation. It is not part of the state.
#[derive(Clone, Debug, Default)]
pub enum Staging {
    #[default]
    Off,
    /// The next revocation is staged.
    Armed,
    Cutting {
        left: Tree<InlineKey>,
        taken: Tree<LiveKey>,
    },
}

impl Store {
    /// Ends a lease and deletes its keys, in order and at one revision. Returns their number.
    pub(super) fn revoke(&mut self, id: LeaseId) -> Result<u64, Refusal> {
        let lease = self.leases.remove(id)?;
        if matches!(self.staging, Staging::Armed) {
            let left = lease.keys.clone();
            let count = left.len() as u64;
            self.revision.0 += 1;
            self.staging = Staging::Cutting { left, taken: Tree::default() };
            return Ok(count);
        }
        let mut changes = ChangeCounter::default();
        self.delete_leased(&mut changes, id, &lease);
        Ok(u64::from(changes.count))
    }

    /// True if some revocation would take more than one step. It costs next to nothing.
    pub(crate) fn may_need_staging(&self) -> bool {
        self.leases.has_large() && self.history.as_ref().is_some_and(RevisionLog::is_bounded)
    }

    pub(crate) fn needs_staging(&self, id: LeaseId) -> bool {
        self.leases.get(id).is_some_and(|lease| lease.is_large())
    }

    /// Makes the next revocation a staged one. Its lease must have keys.
    pub(crate) fn arm_staging(&mut self) {
        assert!(self.is_finished(), "a lease's list of keys is exact only after all deletions");
        self.staging = Staging::Armed;
    }

    /// Cuts out the next keys of a staged revocation. Returns true if none are left.
    pub(crate) fn continue_staging(&mut self) -> bool {
        // A refused entry leaves the store armed.
        let Staging::Cutting { mut left, mut taken } = std::mem::take(&mut self.staging) else {
            return true;
        };
        let end = left.nth(KEYS_PER_STEP).cloned();
        let step = left.take_range(&[], end.as_ref().map(InlineKey::as_bytes));
        taken.append(self.keys.take_all(&step));
        if end.is_some() {
            self.staging = Staging::Cutting { left, taken };
            return false;
        }
        if let Some(history) = &mut self.history {
            history.put_off((self.revision, 0), taken.len() as u32);
        }
        self.keys.defer_deletion(self.revision, taken);
        true
    }
}
