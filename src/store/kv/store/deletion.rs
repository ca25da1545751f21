//! Deletion of key ranges: readers see it at once, and the bookkeeping follows in small steps.
//!
//! # The problem
//! One request may delete millions of keys, all at one revision. Each key leaves a past version, a
//! change for watches, and its part of the state hash: about a microsecond of work. Done at once,
//! this would delay a replica's heartbeats and block every other client.
//!
//! # The rule
//! The range is cut out of the keys, which takes as long for many keys as for one
//! ([`tree`](super::tree)). From then on no reader finds them, and their number is known. The
//! bookkeeping follows: for [`EAGER_DELETIONS`] keys with the deletion itself, for some with each
//! later entry, and for more whenever the replica is idle ([`Store::finish_deletions`]).
//!
//! The progress of a replica depends on its idle time. So it is not part of the state, and must not
//! be visible:
//!
//! - *Reads of old revisions* include the keys that were cut out.
//! - *The state hash and snapshots* are those of the finished state, computed from a copy if
//!   necessary. This takes the time that the deletion avoids, so a replica requests neither until
//!   the deletion is finished.
//! - *Watches* get the changes from that revision on when the deletion is finished.
//! - *Compaction* first finishes the deletions that it is about to sweep.
//! - *A deleted key that is put again* is a new key at once. When the bookkeeping reaches it, its
//!   earlier versions are inserted before the new ones.
//!
//! # Caveats
//! Before version 5 of the state machine, every deletion is finished at once. A transaction's limit
//! there depends on the number of past versions, so replicas with different progress would diverge.
//!
//! The stored bytes, and a lease's own list of keys, are exact only when all deletions are
//! finished. A query for a lease's keys returns only keys that exist.

use std::borrow::Cow;
use std::ops::Bound;

use bytes::Bytes;

use super::inline_key::InlineKey;
use super::key_index::{DeletionBatch, LiveKey};
use super::revision_log::RevisionLog;
use super::tombstoned_key::TombstonedKey;
use super::tree::Tree;
use super::{ChangeCounter, KeyVersion, Lease, Store};
use kvraft_types::LeaseId;

/// Number of deleted keys whose bookkeeping is done with the deletion itself. Most deletions are
/// finished at once this way.
pub const EAGER_DELETIONS: usize = 1024;

/// Number of deleted keys whose bookkeeping is done with each later entry.
const DELETIONS_PER_ENTRY: usize = 64;

/// Number of keys up to which deleting them one by one is less work than cutting trees.
const BULK_THRESHOLD: usize = 16;

impl Store {
    /// Deletes a range. Returns the number of deleted keys.
    pub(super) fn delete_range(
        &mut self,
        changes: &mut ChangeCounter,
        start: &Bytes,
        end: &Bytes,
    ) -> u64 {
        let upper = if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(&end[..]) };
        let keys = self.keys.range((Bound::Included(start), upper));
        let count = keys.len();
        if self.deletes_at_once(count) {
            let items: Vec<KeyVersion> = keys.map(|it| it.item.clone()).collect();
            for item in &items {
                self.delete(changes, item.key());
            }
        } else {
            let taken = self.keys.take_range(start, end);
            self.defer_deletion(changes, taken);
        }
        count as u64
    }

    /// Deletes the keys of a lease that has been removed.
    pub(super) fn delete_leased(
        &mut self,
        changes: &mut ChangeCounter,
        id: LeaseId,
        lease: &Lease,
    ) {
        let keys: Cow<Tree<InlineKey>> = match self.is_finished() {
            true => Cow::Borrowed(&lease.keys),
            false => {
                let is_attached = |it: &&InlineKey| self.is_attached(it.as_bytes(), id);
                Cow::Owned(lease.keys.iter().filter(is_attached).cloned().collect())
            }
        };
        if self.deletes_at_once(keys.len()) {
            for key in keys.iter() {
                self.delete(changes, key.as_bytes());
            }
        } else {
            let taken = self.keys.take_all(&keys);
            self.defer_deletion(changes, taken);
        }
    }

    fn deletes_at_once(&self, count: usize) -> bool {
        count <= BULK_THRESHOLD.min(self.eager_deletions)
            || !self.history.as_ref().is_some_and(RevisionLog::is_bounded)
    }

    /// True if a key is attached to a lease, regardless of the lease's own list.
    pub(super) fn is_attached(&self, key: &[u8], id: LeaseId) -> bool {
        self.keys.get(key).is_some_and(|item| item.lease() == id)
    }

    fn defer_deletion(&mut self, changes: &mut ChangeCounter, taken: Tree<LiveKey>) {
        let (Some(more), Some(history)) = (taken.len().checked_sub(1), &mut self.history) else {
            return;
        };
        self.revision.0 += u64::from(changes.count == 0);
        let first = (self.revision, changes.count);
        changes.count += more as u32 + 1;
        history.put_off(first, changes.count);
        self.keys.defer_deletion(self.revision, taken);
    }

    /// True if the bookkeeping of all deletions is done.
    pub fn is_finished(&self) -> bool {
        self.keys.is_finished()
    }

    /// Returns this store, or else a copy of it with all deletions finished.
    pub(super) fn finished(&self) -> Cow<'_, Store> {
        if self.is_finished() {
            return Cow::Borrowed(self);
        }
        let mut copy = self.clone();
        copy.finish_deletions(usize::MAX);
        Cow::Owned(copy)
    }

    /// Limits the number of deleted keys whose bookkeeping is done at once.
    #[cfg(test)]
    pub fn set_eager_deletions(&mut self, keys: usize) {
        self.eager_deletions = keys;
    }

    /// Does the share of an entry in the bookkeeping of earlier deletions.
    pub(crate) fn advance_deletions(&mut self) {
        self.finish_deletions(DELETIONS_PER_ENTRY.min(self.eager_deletions));
    }

    /// Does the bookkeeping of up to `count` deleted keys.
    pub fn finish_deletions(&mut self, mut count: usize) {
        while count > 0
            && let Some(batch) = self.keys.next_deleted(count)
        {
            count = count.saturating_sub(batch.keys.len());
            self.finish(&batch);
        }
    }

    fn finish(&mut self, batch: &DeletionBatch) {
        let Store { keys, history: Some(history), digest, bytes, leases, .. } = self else {
            return;
        };
        let is_isolated = !keys.overlaps(&batch.keys);
        let to_tombstone = |live: &LiveKey| {
            let LiveKey { item, .. } = live;
            digest.remove(item.hash());
            *bytes -= item.bytes();
            let lease = item.lease();
            // The key may be attached to the same lease again.
            if lease.0 != 0 && keys.get(item.key()).is_none_or(|now| now.lease() != lease) {
                leases.move_key(item.key(), lease, LeaseId(0));
            }
            let deletion = KeyVersion::tombstone(item.key(), batch.revision);
            history.finish_deletion(item, deletion.clone());
            if is_isolated {
                return Some(live.clone().with_tombstone(deletion));
            }
            if !keys.merge_tombstone(live, deletion.clone()) {
                history.forget([deletion]);
            }
            None
        };
        let tombstones: Tree<TombstonedKey> = batch.keys.iter().filter_map(to_tombstone).collect();
        keys.add_tombstones(tombstones);
        if batch.is_last {
            history.end_deletion();
        }
    }
}
