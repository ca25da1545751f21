//! Leases: groups of keys that are deleted together.
//!
//! A lease has an id, the time it was granted for, and the keys that are attached to it. This
//! module does not decide when it ends, because the log has no notion of time. An entry ends it
//! ([`LeaseRevoke`](crate::Operation::LeaseRevoke)), and another one records its remaining time
//! ([`LeaseCheckpoint`](crate::Operation::LeaseCheckpoint)), so that a new leader does not
//! start from the beginning. The leader counts the time and proposes both: see
//! `replica::lessor`.
//!
//! Each key names its lease. The lease also keeps a list of its keys, so that revoking it does not
//! have to search all keys.

use std::ops::Bound;

use imbl::OrdMap;

use super::inline_key::InlineKey;
use super::revocation::KEYS_PER_STEP;
use super::tree::Tree;
use crate::hash::{self, Digest};
use crate::{LeaseCheckpoint, LeaseStatus, Refusal};
use kvraft_types::LeaseId;

/// Table of all leases. A clone costs O(1).
#[derive(Clone, Debug, Default)]
pub struct Leases {
    by_id: OrdMap<LeaseId, Lease>,
    /// Sum of the hashes of all leases, without their keys.
    digest: Digest,
    /// Number of [large](Lease::is_large) leases.
    large: usize,
}

#[derive(Clone, Debug, Default)]
pub struct Lease {
    /// Seconds that the lease was granted for.
    pub granted: u64,
    /// Seconds left at the last checkpoint; zero means the whole time.
    pub remaining: u64,
    pub(super) keys: Tree<InlineKey>,
}

impl Lease {
    /// Returns the status of the lease, without its keys.
    pub fn status(&self, id: LeaseId) -> LeaseStatus {
        let (granted, remaining) = (self.granted, self.remaining);
        LeaseStatus { id, granted, remaining, keys: Vec::new() }
    }

    /// True if the lease has too many keys to revoke it in one step.
    pub(super) fn is_large(&self) -> bool {
        self.keys.len() > KEYS_PER_STEP
    }

    fn hash(&self, id: LeaseId) -> u128 {
        hash::of_lease(id, self.granted, self.remaining)
    }
}

impl Leases {
    pub fn count(&self) -> u64 {
        self.by_id.len() as u64
    }

    pub(super) fn has_large(&self) -> bool {
        self.large > 0
    }

    pub fn get(&self, id: LeaseId) -> Option<&Lease> {
        self.by_id.get(&id)
    }

    /// Returns the leases with an id above `id`, in order.
    pub fn after(&self, id: LeaseId) -> impl Iterator<Item = (&LeaseId, &Lease)> {
        self.by_id.range((Bound::Excluded(id), Bound::Unbounded))
    }

    pub fn grant(&mut self, id: LeaseId, ttl: u64) -> Result<(), Refusal> {
        if self.by_id.contains_key(&id) {
            return Err(Refusal::LeaseExists);
        }
        self.insert(id, Lease { granted: ttl, ..Lease::default() });
        Ok(())
    }

    fn insert(&mut self, id: LeaseId, lease: Lease) {
        self.digest.add(lease.hash(id));
        self.by_id.insert(id, lease);
    }

    /// Removes a lease. The caller must delete its keys.
    pub fn remove(&mut self, id: LeaseId) -> Result<Lease, Refusal> {
        let lease = self.by_id.remove(&id).ok_or(Refusal::LeaseNotFound)?;
        self.digest.remove(lease.hash(id));
        self.large -= usize::from(lease.is_large());
        Ok(lease)
    }

    /// Records the remaining time of a lease, if it still exists.
    pub fn checkpoint(&mut self, LeaseCheckpoint { id, remaining }: LeaseCheckpoint) {
        let Some(lease) = self.by_id.get_mut(&id) else { return };
        self.digest.remove(lease.hash(id));
        lease.remaining = remaining;
        self.digest.add(lease.hash(id));
    }

    /// Moves a key from one lease to another; zero means none.
    pub(super) fn move_key(&mut self, key: &[u8], from: LeaseId, to: LeaseId) {
        if from == to {
            return;
        }
        if let Some(lease) = self.by_id.get_mut(&from) {
            self.large -= usize::from(lease.is_large());
            lease.keys.remove(key);
            self.large += usize::from(lease.is_large());
        }
        if let Some(lease) = self.by_id.get_mut(&to) {
            self.large -= usize::from(lease.is_large());
            lease.keys.insert(InlineKey::from(key));
            self.large += usize::from(lease.is_large());
        }
    }

    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Computes the digest from scratch.
    pub fn recompute_digest(&self) -> Digest {
        let mut digest = Digest::default();
        self.by_id.iter().for_each(|(id, lease)| digest.add(lease.hash(*id)));
        digest
    }

    /// Restores a lease without its keys. Leases must come in ascending order.
    pub fn restore(
        &mut self,
        id: LeaseId,
        granted: u64,
        remaining: u64,
    ) -> Result<(), &'static str> {
        if id.0 == 0 || self.by_id.get_max().is_some_and(|(last, _)| *last >= id) {
            return Err("the leases are out of order");
        }
        self.insert(id, Lease { granted, remaining, ..Lease::default() });
        Ok(())
    }
}
