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
mod history;
mod inline_key;
mod item;
mod keys;
mod lease;
mod past;
mod query;
mod range;
mod restore;
mod transaction;
mod tree;

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

pub use history::{History, Position, SWEEP_WITH_EACH_ENTRY};
use inline_key::InlineKey;
pub use item::Item;
use keys::{Keys, Set};
pub use lease::{Lease, Leases};
pub use restore::KeptChange;

use super::hash::{self, Digest};
use super::{Effect, Expected, KeyValue, Operation, Outcome, Refusal};
use crate::types::{LeaseId, Revision};

/// Current and past versions of all keys. A clone costs O(1) and shares everything until one side
/// changes.
#[derive(Clone, Debug)]
pub struct Store {
    keys: Keys,
    /// Revision of the last change; 1 before any.
    revision: Revision,
    /// Bytes of all current keys and values.
    bytes: u64,
    /// Sum of the hashes of all current keys.
    digest: Digest,
    /// Exists from version 3 on.
    history: Option<History>,
    leases: Leases,
    /// Number of deleted keys whose bookkeeping is done at once; see [`deletion`]. Not part of the
    /// state.
    at_once: usize,
}

/// Changes of one command. The first consumes a revision, and all of them have that revision.
#[derive(Default)]
struct Changes {
    made: u32,
}

impl Default for Store {
    /// Returns the empty store, at revision 1.
    fn default() -> Store {
        Store {
            keys: Keys::default(),
            revision: Revision(1),
            bytes: 0,
            digest: Digest::default(),
            history: None,
            leases: Leases::default(),
            at_once: deletion::AT_ONCE,
        }
    }
}

impl Store {
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the number of keys.
    pub fn count(&self) -> usize {
        self.keys.len()
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn history(&self) -> Option<&History> {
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
        self.after(None).for_each(|item| digest.add(hash::of_item(item)));
        let history = self.history.as_ref().map(|history| history.recompute_digest(&self.keys));
        digest.add(history.map_or(0, Digest::value));
        digest
    }

    /// Consumes a revision without a change. Only a known bug needs it.
    pub fn consume_revision(&mut self) {
        self.revision.0 += 1;
    }

    /// Starts to keep history. Everything before it counts as compacted.
    pub fn keep_history(&mut self) {
        let nothing_yet = self.revision == Revision(1);
        let since = (!nothing_yet).then_some(self.revision);
        self.history.get_or_insert_with(|| History::since(since));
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

    /// Does a bounded part of the work that deletions and compaction left.
    pub fn sweep(&mut self) {
        if !self.is_finished() {
            self.go_on_with_deletions();
        }
        let Some(history) = &self.history else { return };
        let mut broom = history.broom();
        while let Some(history) = &mut self.history
            && !history.sweep(&mut self.keys, &mut broom)
        {
            // The next changes belong to a deletion that is not finished.
            self.finish_deletions(SWEEP_WITH_EACH_ENTRY);
        }
    }

    /// Returns the keys after `key`, or all, in order.
    pub fn after(&self, key: Option<&[u8]>) -> impl Iterator<Item = &KeyValue> + '_ {
        let lower = key.map_or(Bound::Unbounded, Bound::Excluded);
        self.keys.range((lower, Bound::Unbounded)).map(|(_, standing)| &standing.item.kv)
    }

    /// Performs a valid operation.
    pub fn operate(&mut self, operation: Operation) -> Outcome {
        let effect = self.perform(operation).unwrap_or_else(Effect::Refused);
        self.finish_deletions(self.at_once);
        Outcome { revision: self.revision, effect }
    }

    fn perform(&mut self, operation: Operation) -> Result<Effect, Refusal> {
        let mut changes = Changes::default();
        let none = LeaseId(0);
        Ok(match operation {
            Operation::Put { key, value } => {
                Effect::Put { existed: self.set(&mut changes, key, value, none) }
            }
            Operation::Delete { key } => {
                Effect::Deleted { existed: self.unset(&mut changes, &key) }
            }
            Operation::CompareAndSwap { key, expected, value } => {
                let found = self.keys.get(&key).map(|item| &item.kv);
                if found.map_or(expected == Expected::Absent, |kv| kv.matches(&expected)) {
                    self.set(&mut changes, key, value, none);
                    Effect::Swapped
                } else {
                    Effect::Unchanged { found: found.cloned() }
                }
            }
            // The machine itself handles these.
            Operation::RaiseVersion { to } => Effect::Raised { version: to },
            Operation::Alarm(_) | Operation::Announce(_) | Operation::Enlist { .. } => {
                return Err(Refusal::UnknownVersion);
            }
            Operation::Transaction(transaction) => {
                Effect::Transaction(Arc::new(self.transact(transaction)?))
            }
            Operation::Compact { revision } => {
                let history = self.history.as_mut().ok_or(Refusal::UnknownVersion)?;
                history.compact(revision, self.revision)?;
                Effect::Compacted
            }
            Operation::LeaseGrant { id, ttl } => {
                self.leases.grant(id, ttl)?;
                Effect::LeaseGranted
            }
            Operation::LeaseRevoke { id } => Effect::LeaseRevoked { deleted: self.revoke(id)? },
            Operation::LeaseCheckpoint(checkpoints) => {
                checkpoints.into_iter().for_each(|it| self.leases.checkpoint(it));
                Effect::LeasesCheckpointed
            }
        })
    }

    /// Ends a lease and deletes its keys, in order and at one revision. Returns their number.
    fn revoke(&mut self, id: LeaseId) -> Result<u64, Refusal> {
        let lease = self.leases.remove(id)?;
        let mut changes = Changes::default();
        self.unset_leased(&mut changes, id, &lease);
        Ok(u64::from(changes.made))
    }

    /// Returns the revision of the next change, and its number in that revision.
    fn next_change(&mut self, changes: &mut Changes) -> Position {
        self.revision.0 += u64::from(changes.made == 0);
        let at = (self.revision, changes.made);
        changes.made += 1;
        at
    }

    /// Sets a key. Returns true if it existed.
    fn set(&mut self, changes: &mut Changes, key: Bytes, value: Bytes, lease: LeaseId) -> bool {
        let (mod_revision, sub) = self.next_change(changes);
        let set = self.keys.set(key, self.history.is_some(), |key, before| {
            let before = before.map(|before| &before.kv);
            let create_revision = before.map_or(mod_revision, |before| before.create_revision);
            let version = before.map_or(0, |before| before.version) + 1;
            Item::new(KeyValue { key, value, create_revision, mod_revision, version, lease })
        });
        let Set { before, now, .. } = &set;
        self.digest.add(now.hash);
        self.bytes += now.bytes();
        self.leaves(before.as_deref(), lease, &now.kv.key);
        let existed = before.is_some();
        if let Some(history) = &mut self.history {
            history.note_set(set, sub);
        }
        existed
    }

    /// Removes a key. Returns true if it existed.
    fn unset(&mut self, changes: &mut Changes, key: &Bytes) -> bool {
        let Some((name, standing)) = self.keys.take(key) else { return false };
        let (revision, sub) = self.next_change(changes);
        self.leaves(Some(&standing.item), LeaseId(0), key);
        if let Some(history) = &mut self.history {
            let deletion = Item::tombstone(standing.item.kv.key.clone(), revision);
            history.note_deletion(&standing.item, deletion.clone(), sub);
            self.keys.bury((name, standing), deletion);
        }
        true
    }

    /// Accounts for a version that is no longer current, and attaches its key to `lease` instead.
    fn leaves(&mut self, before: Option<&Item>, lease: LeaseId, key: &Bytes) {
        if let Some(before) = before {
            self.digest.remove(before.hash);
            self.bytes -= before.bytes();
        }
        let attached = before.map_or(LeaseId(0), |before| before.kv.lease);
        self.leases.move_key(key, attached, lease);
    }
}

impl KeyValue {
    fn matches(&self, expected: &Expected) -> bool {
        match expected {
            Expected::Absent => false,
            Expected::Value(value) => self.value == value,
            Expected::ModRevision(revision) => self.mod_revision == *revision,
        }
    }
}
