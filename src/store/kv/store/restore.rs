//! Restoration of a store from the parts of a snapshot.
//!
//! Each restored item must be possible: in order, and with numbers that contradict neither each
//! other nor earlier items. The hash of the whole state then shows that it equals what was written.

use bytes::Bytes;

use super::Store;
use super::key_version::KeyVersion;
use super::logged_change::Position;
use super::revision_log::RevisionLog;
use crate::KeyValue;
use crate::key_value_ref::KeyValueRef;
use kvraft_types::{LeaseId, Revision};

/// Change as a snapshot holds it.
pub enum StoredChange {
    /// Deletion of the key.
    Deleted(Bytes),
    /// Put of the key, whose version is the current one or an old one.
    Known(Bytes),
    /// Put of a key that the same transaction deleted again.
    Passing(KeyValue),
}

impl Store {
    /// Returns an empty store at this revision, to be filled from a snapshot.
    pub fn restoring(revision: Revision) -> Store {
        Store { revision, ..Store::default() }
    }

    /// Adds a history that begins at `compacted`; `None` if it was never compacted.
    pub fn restore_history(&mut self, compacted: Option<Revision>) -> Result<(), &'static str> {
        if compacted > Some(self.revision) {
            return Err("it was compacted at a future revision");
        }
        self.history = Some(RevisionLog::since(compacted));
        Ok(())
    }

    pub fn restore_lease(
        &mut self,
        id: LeaseId,
        granted: u64,
        remaining: u64,
    ) -> Result<(), &'static str> {
        self.leases.restore(id, granted, remaining)
    }

    /// Restores a key. Keys must come in ascending order.
    pub fn restore_version(&mut self, item: KeyVersion) -> Result<(), &'static str> {
        let stored = item.fields();
        if self.keys.last().is_some_and(|last| last >= stored.key) {
            return Err("the keys are out of order");
        }
        self.check_numbers(stored)?;
        if stored.lease.0 != 0 && self.leases.get(stored.lease).is_none() {
            return Err("a key is attached to a lease that does not exist");
        }
        self.digest.add(item.hash());
        self.bytes += item.bytes();
        self.leases.move_key(item.key(), LeaseId(0), item.lease());
        self.keys.restore(item);
        Ok(())
    }

    /// Returns this store's own copy of a version if it has one, so that a node does not hold
    /// unchanged values twice while it installs a snapshot.
    pub(crate) fn share(&self, stored: KeyValueRef<'_>) -> KeyVersion {
        let own = self.known(stored.key, stored.mod_revision).filter(|own| own.fields() == stored);
        own.cloned().unwrap_or_else(|| KeyVersion::copy_of(stored))
    }

    fn check_numbers(&self, stored: KeyValueRef<'_>) -> Result<(), &'static str> {
        let KeyValueRef { key, create_revision, mod_revision, version, .. } = stored;
        let possible = create_revision <= mod_revision && mod_revision <= self.revision;
        if key.is_empty() || version == 0 || create_revision.0 < 2 || !possible {
            return Err("a key's numbers contradict each other");
        }
        Ok(())
    }

    /// Restores a past version, or a deletion if its version is zero. All keys must be restored
    /// before.
    pub fn restore_past_version(&mut self, item: KeyVersion) -> Result<(), &'static str> {
        if item.is_tombstone() {
            let KeyValueRef { value, create_revision, mod_revision, lease, .. } = item.fields();
            let empty = value.is_empty() && create_revision.0 == 0 && lease.0 == 0;
            if !empty || mod_revision.0 < 2 || mod_revision > self.revision {
                return Err("a deletion's numbers contradict each other");
            }
        } else {
            self.check_numbers(item.fields())?;
        }
        let history = self.history.as_mut().ok_or("there is no history")?;
        self.keys.restore_old_version(item.clone())?;
        history.keep(&item);
        Ok(())
    }

    /// Restores a change. Changes must come in order, after all keys and past versions.
    pub fn restore_change(
        &mut self,
        at: Position,
        stored: StoredChange,
    ) -> Result<(), &'static str> {
        let item = match stored {
            StoredChange::Deleted(key) => {
                let deleted = self.keys.at(&key, Revision(at.0.0.saturating_sub(1))).cloned();
                let kept = deleted.or_else(|| self.keys.tombstone_at(&key, at.0));
                kept.unwrap_or_else(|| KeyVersion::tombstone(&key, at.0))
            }
            StoredChange::Known(key) => self
                .known(&key, at.0)
                .cloned()
                .ok_or("a change refers to a version that does not exist")?,
            StoredChange::Passing(kv) => {
                self.check_numbers((&kv).into())?;
                if kv.mod_revision != at.0 {
                    return Err("a change and its version have different revisions");
                }
                KeyVersion::new(kv)
            }
        };
        self.restore_change_to(at, item)
    }

    /// Restores the change that made `item`.
    pub(crate) fn restore_change_to(
        &mut self,
        at: Position,
        item: KeyVersion,
    ) -> Result<(), &'static str> {
        if at.0.0 < 2 || at.0 > self.revision || item.key().is_empty() {
            return Err("a change's numbers contradict each other");
        }
        let history = self.history.as_mut().ok_or("there is no history")?;
        history.restore_change(at, item)?;
        history.pass_restored(&self.keys);
        Ok(())
    }

    /// Repeats another store's change, as number `sub` of its revision.
    pub(crate) fn replay(&mut self, change: KeyValue, sub: u32) -> Result<(), &'static str> {
        self.revision = change.mod_revision;
        if change.version != 0 {
            self.check_numbers((&change).into())?;
            let set = self.keys.set(change.key.clone(), true, |_, _| KeyVersion::new(change));
            self.note_set(set, sub);
        } else if let Some(taken) = self.keys.take(&change.key) {
            self.note_deletion(taken, (self.revision, sub));
        } else {
            // A compaction has dropped the deleted version, but a watch may begin at the deletion.
            self.restore_change((self.revision, sub), StoredChange::Deleted(change.key))?;
        }
        Ok(())
    }

    /// True if the version that a change made can still be read, as the current one or an old one.
    pub fn is_known(&self, item: &KeyVersion) -> bool {
        self.known(item.key(), item.mod_revision()).is_some()
    }

    /// Returns the version that a key was set to at `revision`, if it is still there.
    fn known(&self, key: &[u8], revision: Revision) -> Option<&KeyVersion> {
        let item = self.keys.at(key, revision)?;
        Some(item).filter(|item| item.mod_revision() == revision)
    }

    /// Returns every past version after this one, or all, each with its key. After the versions of
    /// each key comes `None`, even if there are none.
    pub fn past_after(
        &self,
        at: Option<(Bytes, Revision)>,
    ) -> impl Iterator<Item = (&[u8], Option<KeyVersion>)> + '_ {
        self.keys.old_versions_after(at)
    }
}
