//! History of a key that no longer exists.
//!
//! A full store must survive the deletion of all its keys, so a deletion allocates nothing. It is
//! only a revision beside the deleted version, and becomes a tombstone when that version is swept.

use super::key_version::KeyVersion;
use super::old_versions::OldVersions;
use super::tree::Keyed;
use kvraft_types::Revision;

/// Value of `deleted_at` while a snapshot has not restored the deletion yet.
const NOT_YET: Revision = Revision(u64::MAX);

/// Key that was deleted.
#[derive(Clone, Debug)]
pub struct TombstonedKey {
    pub(super) earlier: OldVersions,
    /// Deleted version, or the tombstone if that version is gone.
    pub(super) last: KeyVersion,
    pub(super) deleted_at: Revision,
}

impl TombstonedKey {
    /// Returns `None` if there are no versions.
    pub(super) fn pack(mut earlier: OldVersions) -> Option<TombstonedKey> {
        let mut last = earlier.pop()?;
        let deleted_at = if last.is_tombstone() { last.mod_revision() } else { NOT_YET };
        if last.is_tombstone() && earlier.last().is_some_and(|before| !before.is_tombstone()) {
            last = earlier.pop()?;
        }
        Some(TombstonedKey { earlier, last, deleted_at })
    }

    /// Returns all versions, including the tombstone.
    pub(super) fn unpack(mut self) -> OldVersions {
        let mut versions = std::mem::take(&mut self.earlier);
        self.newest().for_each(|version| versions.push(version));
        versions
    }

    /// Returns the one or two versions that follow the earlier ones.
    pub(super) fn newest(&self) -> impl Iterator<Item = KeyVersion> {
        let is_implied = !self.last.is_tombstone() && self.deleted_at != NOT_YET;
        let tombstone = is_implied.then(|| KeyVersion::tombstone(self.key(), self.deleted_at));
        [self.last.clone()].into_iter().chain(tombstone)
    }
}

impl Keyed for TombstonedKey {
    fn key(&self) -> &[u8] {
        self.last.key()
    }
}
