//! One change in the log of changes.

use super::key_version::KeyVersion;
use crate::key_value_ref::KeyValueRef;
use crate::{Change, hash};
use kvraft_types::Revision;

/// Position in the log: a revision, and the number of the change within it, from 0.
pub type Position = (Revision, u32);

/// Put or deletion of one key.
#[derive(Clone, Debug)]
pub struct LoggedChange {
    pub at: Position,
    /// Version that the change made. A deletion refers to the version that it deleted instead, for
    /// as long as the store keeps that anyway. Deleting a million keys thus copies none of them.
    pub stored: KeyVersion,
}

impl LoggedChange {
    pub fn key(&self) -> &[u8] {
        self.stored.key()
    }

    pub fn is_deletion(&self) -> bool {
        self.refers_to_deleted() || self.stored.is_tombstone()
    }

    pub(super) fn refers_to_deleted(&self) -> bool {
        self.stored.mod_revision() < self.at.0
    }

    /// Returns the version that the change made, which is a tombstone for a deletion.
    pub fn version(&self) -> KeyVersion {
        match self.refers_to_deleted() {
            true => KeyVersion::tombstone(self.key(), self.at.0),
            false => self.stored.clone(),
        }
    }

    /// Returns its part of the state hash.
    pub(super) fn hash(&self) -> u128 {
        let deletion = || KeyValueRef::tombstone(self.key(), self.at.0);
        let of_version = match self.refers_to_deleted() {
            true => hash::of_item_ref(deletion()),
            false => self.stored.hash(),
        };
        hash::of_change(of_version, self.at.1)
    }

    pub fn to_change(&self) -> Change {
        Change { sub: self.at.1, is_delete: self.is_deletion(), item: self.version().show(true) }
    }
}
