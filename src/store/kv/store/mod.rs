//! The keys: an ordered map with a global revision, and from version 3 on with a history and
//! leases.
//!
//! As in etcd, the revision counts only changes to keys. The empty store has revision 1. Each put
//! takes the next revision. A delete takes one only if it deletes a key, and a compare-and-swap
//! only if it swaps. A transaction takes one for all its changes. So a revision identifies one
//! state of the keys, and a client that sees the same revision twice knows that nothing changed in
//! between.
//!
//! ```text
//!   keys     key ──► version ◄─────────┐
//!                └─► past versions ◄───┴── (revision, position)   log, history
//!   leases   id ──► time, keys
//! ```

mod deletion;
mod history_index;
mod inline_key;
mod key_index;
mod key_version;
mod lease;
mod logged_change;
mod old_versions;
mod query;
mod range;
mod restore;
mod revision_log;
mod revocation;
mod tombstoned_key;
mod transaction;
mod tree;

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

pub use history_index::HistoryIndex;
use key_index::LiveKey;
pub use key_index::{KeyIndex, SetResult};
pub use key_version::KeyVersion;
pub use lease::{Lease, Leases};
pub use logged_change::{LoggedChange, Position};
pub use range::{Items, RangeResult};
pub use restore::StoredChange;
pub use revision_log::{RevisionLog, SWEEP_PER_ENTRY, SweepBudget};
pub(crate) use revocation::KEYS_PER_STEP;

use super::hash::{self, Digest};
use super::{Expected, KeyValue, Operation, OperationResult, Outcome, Refusal};
use kvraft_types::{LeaseId, Revision};

/// Current and past versions of all keys. A clone costs O(1) and shares everything until one side
/// changes.
#[derive(Clone, Debug)]
pub struct Store {
    keys: KeyIndex,
    /// Revision of the last change; 1 before any.
    revision: Revision,
    /// Bytes of all current keys and values.
    bytes: u64,
    /// Sum of the hashes of all current keys.
    digest: Digest,
    /// Exists from version 3 on.
    history: Option<RevisionLog>,
    leases: Leases,
    /// Number of deleted keys whose bookkeeping is done at once; see [`deletion`]. Not part of the
    /// state.
    eager_deletions: usize,
    staging: revocation::Staging,
}

/// Changes of one command. The first consumes a revision, and all of them have that revision.
#[derive(Default)]
struct ChangeCounter {
    count: u32,
}

impl Default for Store {
    /// Returns the empty store, at revision 1.
    fn default() -> Store {
        Store {
            keys: KeyIndex::default(),
            revision: Revision(1),
            bytes: 0,
            digest: Digest::default(),
            history: None,
            leases: Leases::default(),
            eager_deletions: deletion::EAGER_DELETIONS,
            staging: revocation::Staging::Off,
        }
    }
}

impl Store {
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the number of keys.
    pub fn count(&self) -> usize {
        self.keys.count()
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn history(&self) -> Option<&RevisionLog> {
        self.history.as_ref()
    }

    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Returns the digest of the current keys, without their history.
    pub fn keys_digest(&self) -> Digest {
        self.finished().digest
    }

    pub fn digest(&self) -> Digest {
        if !self.is_finished() {
            return self.finished().digest();
        }
        let mut digest = self.digest;
        digest.add(self.leases.digest().value());
        digest.add(self.history.as_ref().map_or(0, |history| history.digest().value()));
        digest
    }

    /// Computes the digest from scratch, in time proportional to all that is stored.
    pub fn recompute_digest(&self) -> Digest {
        if !self.is_finished() {
            return self.finished().recompute_digest();
        }
        let mut digest = self.leases.recompute_digest();
        self.after(None).for_each(|item| digest.add(hash::of_item_ref(item.fields())));
        let history = self.history.as_ref().map(|history| history.recompute_digest(&self.keys));
        digest.add(history.map_or(0, Digest::value));
        digest
    }

    /// Consumes a revision without a change. Only a known bug needs it.
    pub fn consume_revision(&mut self) {
        self.revision.0 += 1;
    }

    /// Drops the history before a revision, and continues there if it is a later one.
    pub(super) fn skip_to(&mut self, revision: Revision) {
        self.finish_deletions(usize::MAX);
        self.revision = self.revision.max(revision);
        self.operate(Operation::Compact { revision });
        // A watch may still read compacted changes that are not swept.
        while self.history.as_ref().is_some_and(RevisionLog::has_garbage) {
            self.sweep();
        }
    }

    /// Starts to keep history. Everything before it counts as compacted.
    pub fn keep_history(&mut self) {
        let nothing_yet = self.revision == Revision(1);
        let since = (!nothing_yet).then_some(self.revision);
        self.history.get_or_insert_with(|| RevisionLog::since(since));
    }

    /// Makes compaction also drop the versions that were replaced at its revision.
    pub fn clear_marks(&mut self) {
        if let Some(history) = &mut self.history {
            history.clear_marks();
        }
    }

    /// Starts to bound the work of one entry.
    pub fn bound_entries(&mut self) {
        if let Some(history) = &mut self.history {
            history.bound_entries();
        }
    }

    /// Does a bounded part of the work that deletions and compaction left: the share of an entry up
    /// to version 6.
    pub fn sweep(&mut self) {
        self.advance_deletions();
        self.sweep_within(RevisionLog::sweep_budget);
    }

    /// Sweeps up to `count` compacted changes.
    pub(crate) fn sweep_changes(&mut self, count: usize) {
        self.sweep_within(|_| SweepBudget::of(count));
    }

    fn sweep_within(&mut self, budget: impl FnOnce(&RevisionLog) -> SweepBudget) {
        let Some(history) = self.history.as_ref().filter(|it| !it.is_swept()) else { return };
        let mut budget = budget(history);
        while let Some(history) = &mut self.history
            && !history.sweep(&mut self.keys, &mut budget)
        {
            // The next changes belong to a deletion that is not finished.
            self.finish_deletions(SWEEP_PER_ENTRY);
        }
    }

    /// Returns the keys after `key`, or all, in order.
    pub fn after(&self, key: Option<&[u8]>) -> impl Iterator<Item = &KeyVersion> + '_ {
        let lower = key.map_or(Bound::Unbounded, Bound::Excluded);
        self.keys.range((lower, Bound::Unbounded)).map(|live| &live.item)
    }

    /// Performs a valid operation.
    pub fn operate(&mut self, operation: Operation) -> Outcome {
        let effect = self.perform(operation).unwrap_or_else(OperationResult::Refused);
        self.finish_deletions(self.eager_deletions);
        Outcome { revision: self.revision, effect }
    }

    fn perform(&mut self, operation: Operation) -> Result<OperationResult, Refusal> {
        let mut changes = ChangeCounter::default();
        let none = LeaseId(0);
        Ok(match operation {
            Operation::Put { key, value } => {
                OperationResult::Put { existed: self.set(&mut changes, key, value, none) }
            }
            Operation::Delete { key } => {
                OperationResult::Deleted { existed: self.delete(&mut changes, &key) }
            }
            Operation::CompareAndSwap { key, expected, value } => {
                let found = self.keys.get(&key);
                if found.map_or(expected == Expected::Absent, |item| item.matches(&expected)) {
                    self.set(&mut changes, key, value, none);
                    OperationResult::Swapped
                } else {
                    OperationResult::Unchanged { found: found.map(|item| item.show(true)) }
                }
            }
            // The machine itself handles these.
            Operation::RaiseVersion { to } => OperationResult::Raised { version: to },
            Operation::Alarm(_) | Operation::Announce(_) | Operation::Enlist { .. } => {
                return Err(Refusal::UnknownVersion);
            }
            Operation::Transaction(transaction) => {
                OperationResult::Transaction(Arc::new(self.transact(transaction, &|| true)?))
            }
            Operation::Compact { revision } => {
                let history = self.history.as_mut().ok_or(Refusal::UnknownVersion)?;
                history.compact(revision, self.revision)?;
                OperationResult::Compacted
            }
            Operation::LeaseGrant { id, ttl } => {
                self.leases.grant(id, ttl)?;
                OperationResult::LeaseGranted
            }
            Operation::LeaseRevoke { id } => {
                OperationResult::LeaseRevoked { deleted: self.revoke(id)? }
            }
            Operation::LeaseCheckpoint(checkpoints) => {
                checkpoints.into_iter().for_each(|it| self.leases.checkpoint(it));
                OperationResult::LeasesCheckpointed
            }
        })
    }

    /// Returns the revision of the next change, and its number in that revision.
    fn next_change(&mut self, changes: &mut ChangeCounter) -> Position {
        self.revision.0 += u64::from(changes.count == 0);
        let at = (self.revision, changes.count);
        changes.count += 1;
        at
    }

    /// Sets a key. Returns true if it existed.
    fn set(
        &mut self,
        changes: &mut ChangeCounter,
        key: Bytes,
        value: Bytes,
        lease: LeaseId,
    ) -> bool {
        let (mod_revision, sub) = self.next_change(changes);
        let set = self.keys.set(key, self.history.is_some(), |key, before| {
            let create_revision = before.map_or(mod_revision, KeyVersion::create_revision);
            let version = before.map_or(0, KeyVersion::version) + 1;
            KeyVersion::new(KeyValue { key, value, create_revision, mod_revision, version, lease })
        });
        self.note_set(set, sub)
    }

    /// Accounts for a key that was set. Returns true if it existed.
    #[inline]
    fn note_set(&mut self, set: SetResult, sub: u32) -> bool {
        let SetResult { before, current: now, .. } = &set;
        self.digest.add(now.hash());
        self.bytes += now.bytes();
        self.retire_version(before.as_ref(), now.lease(), now.key());
        let existed = before.is_some();
        if let Some(history) = &mut self.history {
            history.note_set(set, sub);
        }
        existed
    }

    /// Removes a key. Returns true if it existed.
    fn delete(&mut self, changes: &mut ChangeCounter, key: &[u8]) -> bool {
        let Some(taken) = self.keys.take(key) else { return false };
        let at = self.next_change(changes);
        self.note_deletion(taken, at);
        true
    }

    /// Accounts for a key that was removed.
    fn note_deletion(&mut self, live: LiveKey, (revision, sub): Position) {
        self.retire_version(Some(&live.item), LeaseId(0), live.item.key());
        if let Some(history) = &mut self.history {
            let deletion = KeyVersion::tombstone(live.item.key(), revision);
            history.note_deletion(&live.item, deletion.clone(), sub);
            self.keys.add_tombstone(live, deletion);
        }
    }

    /// Accounts for a version that is no longer current, and attaches its key to `lease` instead.
    fn retire_version(&mut self, before: Option<&KeyVersion>, lease: LeaseId, key: &[u8]) {
        if let Some(before) = before {
            self.digest.remove(before.hash());
            self.bytes -= before.bytes();
        }
        let attached = before.map_or(LeaseId(0), KeyVersion::lease);
        self.leases.move_key(key, attached, lease);
    }
}

impl KeyVersion {
    fn matches(&self, expected: &Expected) -> bool {
        match expected {
            Expected::Absent => false,
            Expected::Value(value) => self.value() == value,
            Expected::ModRevision(revision) => self.mod_revision() == *revision,
        }
    }
}
