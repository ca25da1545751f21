//! The keys: an ordered map with a global revision, a history and leases.
//!
//! The state machine packs each version of a key into one allocation. The released types lend out
//! versions with public fields instead. They build each one when it is first read, and keep it
//! until the next change. Keys and values are shared with the packed version.

mod items;
mod key_version;
mod revision_log;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use elsa::sync::FrozenBTreeMap;
use kvraft_kv::hash::Digest;
use kvraft_kv::store::{self as current, RangeResult};
use kvraft_kv::{
    Answer, CancelCheck, Change, KeyValue, Operation, Outcome, Query, RangeRequest, Refusal,
    Transaction, TransactionResult,
};
use kvraft_types::{LeaseId, Revision};

use items::Items;
pub use key_version::{KeyVersion as Item, KeyVersion};
pub use kvraft_kv::store::{
    Lease, LeaseKeys, Leases, Position, SWEEP_PER_ENTRY, StoredChange as KeptChange, StoredChange,
};
pub use revision_log::{RevisionLog as History, RevisionLog};

/// Current and past versions of all keys. A clone costs O(1) and shares everything until one side
/// changes.
#[derive(Debug, Default)]
pub struct Store {
    store: current::Store,
    history: OnceLock<Option<RevisionLog>>,
    /// Versions that were read since the last change, by key and revision.
    #[expect(clippy::redundant_allocation, reason = "the `Arc` itself is lent and must not move")]
    lent: FrozenBTreeMap<(Bytes, Revision), Box<Arc<KeyVersion>>>,
}

impl Clone for Store {
    fn clone(&self) -> Store {
        Store::of(self.store.clone())
    }
}

impl Store {
    fn of(store: current::Store) -> Store {
        Store { store, history: OnceLock::new(), lent: FrozenBTreeMap::new() }
    }

    fn lend(&self, item: &current::KeyVersion) -> &Arc<KeyVersion> {
        let item = KeyVersion::unpack(item);
        self.lent.insert((item.kv.key.clone(), item.kv.mod_revision), Box::new(item))
    }

    /// Returns the store for a change, which outdates all that was lent.
    fn change(&mut self) -> &mut current::Store {
        self.history.take();
        self.lent = FrozenBTreeMap::new();
        &mut self.store
    }
}

/// Reads.
impl Store {
    pub fn revision(&self) -> Revision {
        self.store.revision()
    }

    /// Returns the number of keys.
    pub fn count(&self) -> usize {
        self.store.count()
    }

    pub fn bytes(&self) -> u64 {
        self.store.bytes()
    }

    pub fn history(&self) -> Option<&RevisionLog> {
        self.history.get_or_init(|| self.store.history().cloned().map(RevisionLog::of)).as_ref()
    }

    pub fn leases(&self) -> &Leases {
        self.store.leases()
    }

    /// Returns the digest of the current keys, without their history.
    pub fn keys_digest(&self) -> Digest {
        self.store.keys_digest()
    }

    pub fn digest(&self) -> Digest {
        self.store.digest()
    }

    /// Computes the digest from scratch, in time proportional to all that is stored.
    pub fn recompute_digest(&self) -> Digest {
        self.store.recompute_digest()
    }

    /// True if the bookkeeping of all deletions is done.
    pub fn is_finished(&self) -> bool {
        self.store.is_finished()
    }

    /// Returns the keys after `key`, or all, in order.
    pub fn after(&self, key: Option<&[u8]>) -> impl Iterator<Item = &KeyValue> + '_ {
        self.store.after(key).map(|item| &self.lend(item).kv)
    }

    /// Returns every past version after this one, or all, each with its key. After the versions of
    /// each key comes `None`, even if there are none.
    pub fn past_after(
        &self,
        at: Option<(Bytes, Revision)>,
    ) -> impl Iterator<Item = (&[u8], Option<&Arc<KeyVersion>>)> + '_ {
        self.store.past_after(at).map(|(key, item)| (key, item.map(|item| self.lend(&item))))
    }

    /// Answers a valid query, and a range with at most `max_bytes` bytes of items.
    pub fn query(&self, query: &Query, max_bytes: usize, keep_going: CancelCheck) -> Answer {
        self.store.query(query, max_bytes, keep_going)
    }

    /// Reads a range, but returns no more than `max_bytes` bytes of it; the first item always fits.
    pub fn range(
        &self,
        request: &RangeRequest,
        max_bytes: usize,
        keep_going: CancelCheck,
    ) -> Result<RangeResult, Refusal> {
        self.store.range(request, max_bytes, keep_going)
    }

    /// Checks that `revision` can be read.
    pub fn check_revision(&self, revision: Revision) -> Result<(), Refusal> {
        self.store.check_revision(revision)
    }

    /// Returns the keys from `start` on, as of `revision`.
    pub fn items_at(&self, revision: Revision, start: &Bytes) -> Result<Items<'_>, Refusal> {
        Ok(Items::new(self, self.store.items_at(revision, start)?))
    }

    /// Returns the keys of a range in order, as they are or as they were at `as_of`.
    pub fn items<'a>(
        &'a self,
        start: &Bytes,
        end: &Bytes,
        as_of: Option<Revision>,
        keep_going: CancelCheck<'a>,
    ) -> Items<'a> {
        Items::new(self, self.store.items(start, end, as_of, keep_going))
    }

    /// Returns the version of `key` at `revision`, if that is still known.
    pub fn key_at(&self, key: &Bytes, revision: Revision) -> Option<&Arc<KeyVersion>> {
        self.store.key_at(key, revision).map(|item| self.lend(item))
    }

    /// True if the version that a change made can still be read, as the current one or an old one.
    pub fn is_known(&self, item: &KeyVersion) -> bool {
        self.store.is_known(&item.pack())
    }

    /// Returns all changes from this position on, in order.
    pub fn changes(&self, from: Position) -> Result<impl Iterator<Item = Change> + '_, Refusal> {
        self.store.changes(from)
    }

    /// Returns all changes from this position on, even if they are compacted. Refused only once the
    /// sweep has dropped the first of them.
    pub fn changes_left(
        &self,
        from: Position,
    ) -> Result<impl Iterator<Item = Change> + '_, Refusal> {
        self.store.changes_left(from)
    }

    /// Returns the last revision up to which watches can read all changes.
    pub fn watchable_revision(&self) -> Revision {
        self.store.watchable_revision()
    }

    /// Returns the key as it was before the change's transaction, if it existed and is still known.
    pub fn previous(&self, change: &Change) -> Option<KeyValue> {
        self.store.previous(change)
    }

    /// Runs a valid transaction that only reads.
    pub fn transact_read_only(
        &self,
        transaction: &Transaction,
        keep_going: CancelCheck,
    ) -> Result<TransactionResult, Refusal> {
        self.store.transact_read_only(transaction, keep_going)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `transact_read_only`")]
    pub fn look(
        &self,
        transaction: &Transaction,
        patience: CancelCheck<'_>,
    ) -> Result<TransactionResult, Refusal> {
        self.transact_read_only(transaction, patience)
    }
}

/// Writes.
impl Store {
    /// Performs a valid operation.
    pub fn operate(&mut self, operation: Operation) -> Outcome {
        self.change().operate(operation)
    }

    /// Runs a valid transaction completely or not at all.
    pub fn transact(
        &mut self,
        transaction: Transaction,
        keep_going: CancelCheck,
    ) -> Result<TransactionResult, Refusal> {
        self.change().transact(transaction, keep_going)
    }

    /// Consumes a revision without a change. Only a known bug needs it.
    pub fn consume_revision(&mut self) {
        self.change().consume_revision();
    }

    /// Starts to keep history. Everything before it counts as compacted.
    pub fn keep_history(&mut self) {
        self.change().keep_history();
    }

    /// Makes compaction also drop the versions that were replaced at its revision.
    pub fn clear_marks(&mut self) {
        self.change().clear_marks();
    }

    /// Starts to bound the work of one entry.
    pub fn bound_entries(&mut self) {
        self.change().bound_entries();
    }

    /// Does a bounded part of the work that deletions and compaction left.
    pub fn sweep(&mut self) {
        self.change().sweep();
    }

    /// Does the bookkeeping of up to `count` deleted keys.
    pub fn finish_deletions(&mut self, count: usize) {
        self.change().finish_deletions(count);
    }
}

/// Restoration from the parts of a snapshot.
impl Store {
    /// Returns an empty store at this revision, to be filled from a snapshot.
    pub fn restoring(revision: Revision) -> Store {
        Store::of(current::Store::restoring(revision))
    }

    /// Adds a history that begins at `compacted`; `None` if it was never compacted.
    pub fn restore_history(&mut self, compacted: Option<Revision>) -> Result<(), &'static str> {
        self.change().restore_history(compacted)
    }

    pub fn restore_lease(
        &mut self,
        id: LeaseId,
        granted: u64,
        remaining: u64,
    ) -> Result<(), &'static str> {
        self.change().restore_lease(id, granted, remaining)
    }

    /// Restores a key. Keys must come in ascending order.
    pub fn restore(&mut self, stored: KeyValue) -> Result<(), &'static str> {
        self.change().restore_version(current::KeyVersion::new(stored))
    }

    /// Restores a past version, or a deletion if its version is zero. All keys must be restored
    /// before.
    pub fn restore_past(&mut self, stored: KeyValue) -> Result<(), &'static str> {
        self.change().restore_past_version(current::KeyVersion::new(stored))
    }

    /// Restores a change. Changes must come in order, after all keys and past versions.
    pub fn restore_change(
        &mut self,
        at: Position,
        stored: StoredChange,
    ) -> Result<(), &'static str> {
        self.change().restore_change(at, stored)
    }
}
