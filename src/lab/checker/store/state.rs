//! The model: the keys and leases of a store at one revision.
//!
//! # Changes that nobody saw
//! A revision without a known write is a *gap*. It belongs to another client, to an open write or
//! to the end of a lease. Every put that a response shows is known, so a response that shows a key
//! must match the model exactly. A key may be missing only if an open write or its lease explains
//! that, and if there was a gap since the key was last confirmed. The model then follows the
//! response, and notes the change: any watch that covers those revisions must have received it.

use std::collections::{BTreeMap, BTreeSet};

use super::findings::{Checked, Finding, Rule};
use super::schedule::{OpenWrite, Sighting};
use super::story::{key_name, lease_name};
use super::version::{Version, satisfies};
use crate::history::log::{Answer, Keys, Log, Topic};
use crate::history::message::{Expected, Id, Request};

/// Event that a watch of its key must receive.
pub(super) struct Change<'a> {
    pub new: Version<'a>,
    pub previous: Option<Version<'a>>,
    pub proof: Answer<'a>,
}

/// Change of a key that no response shows, but that one implies.
pub(super) struct UnseenChange<'a> {
    pub key: &'a str,
    pub after: i64,
    pub until: i64,
    pub proof: Answer<'a>,
}

/// Everything that has happened in the model, in the order of revisions.
#[derive(Default)]
pub(super) struct Effects<'a> {
    pub changes: Vec<Change<'a>>,
    pub unseen: Vec<UnseenChange<'a>>,
    /// Response that first shows the end of each lease.
    pub ended_leases: BTreeMap<Id, Answer<'a>>,
}

/// Knowledge about one key.
#[derive(Default)]
struct Slot<'a> {
    current: Option<Version<'a>>,
    /// Response that shows the last change.
    proof: Option<Answer<'a>>,
    /// Last revision at which `current` was certainly right.
    confirmed: i64,
    /// True if unseen changes may have made its `created` and `version` wrong.
    is_inexact: bool,
    open_puts: Vec<OpenWrite<'a>>,
    open_deletes: Vec<OpenWrite<'a>>,
}

/// Ways in which a key may have changed since it was confirmed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Doubt {
    pub put: bool,
    pub delete: bool,
    pub expiry: bool,
}

impl Doubt {
    pub fn exists(self) -> bool {
        self != Doubt::default()
    }
}

/// Index of a key's slot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyRef<'a> {
    index: usize,
    pub name: &'a str,
}

#[derive(Default)]
pub(super) struct State<'a> {
    pub rev: i64,
    pub effects: Effects<'a>,
    indexes: BTreeMap<&'a str, usize>,
    slots: Vec<Slot<'a>>,
    attached: BTreeMap<Id, BTreeSet<KeyRef<'a>>>,
    written: Vec<i64>,
    sightings: BTreeMap<(i64, &'a str), Sighting<'a>>,
}

impl<'a> State<'a> {
    pub fn new(
        log: &'a Log,
        written: Vec<i64>,
        sightings: BTreeMap<(i64, &'a str), Sighting<'a>>,
        open: &[OpenWrite<'a>],
    ) -> State<'a> {
        let mut state = State { written, sightings, ..State::default() };
        // The open deletion of a range also concerns keys that are first written after it.
        for (key, _) in log.exchanges.iter().flat_map(|it| it.request.puts()) {
            state.key(key);
        }
        for write in open {
            write.outcome.to.request.steps().for_each(|step| state.add_open_step(step, write));
        }
        state
    }

    fn add_open_step(&mut self, step: &'a Request, write: &OpenWrite<'a>) {
        if let Some((key, _)) = step.written().filter(|_| !write.is_placed) {
            let index = self.key(key).index;
            self.slots[index].open_puts.push(*write);
        }
        let deleted = match step {
            Request::Delete(delete) if !write.is_placed => delete.keys(),
            Request::Unlock { key } | Request::Resign { key } => Keys { key, end: "" },
            // The service removes the key of a client that stops waiting.
            Request::Lock { key, .. } | Request::Campaign { key, .. }
                if write.outcome.is_error() =>
            {
                Keys { key, end: "" }
            }
            _ => return,
        };
        for key in self.keys(deleted) {
            self.slots[key.index].open_deletes.push(*write);
        }
    }

    pub fn key(&mut self, name: &'a str) -> KeyRef<'a> {
        let index = *self.indexes.entry(name).or_insert(self.slots.len());
        if index == self.slots.len() {
            self.slots.push(Slot::default());
        }
        KeyRef { index, name }
    }

    /// Returns the keys of a range that the history uses.
    pub fn keys(&self, keys: Keys<'_>) -> Vec<KeyRef<'a>> {
        let found = self.indexes.range::<str, _>(keys.bounds());
        found.map(|(name, index)| KeyRef { index: *index, name }).collect()
    }

    pub fn get(&self, key: KeyRef<'a>) -> Option<Version<'a>> {
        self.slots[key.index].current
    }

    fn is_exact(&self, key: KeyRef<'a>) -> bool {
        !self.slots[key.index].is_inexact
    }

    /// Returns the last change of a key, followed by a response that contradicts it.
    pub fn evidence(&self, key: KeyRef<'a>, wrong: Answer<'a>) -> Vec<Answer<'a>> {
        self.slots[key.index].proof.into_iter().chain([wrong]).collect()
    }

    fn has_gap(&self, after: i64, until: i64) -> bool {
        let known = |rev| self.written.partition_point(|it| *it <= rev) as i64;
        after < until && known(until) - known(after) < until.saturating_sub(after)
    }

    pub fn doubt(&self, key: KeyRef<'a>) -> Doubt {
        let slot = &self.slots[key.index];
        let has_lease = slot.current.is_some_and(|it| it.lease != Id::NONE);
        let may_change = has_lease || !slot.open_puts.is_empty() || !slot.open_deletes.is_empty();
        if !may_change || !self.has_gap(slot.confirmed, self.rev) {
            return Doubt::default();
        }
        let is_in_time = |write: &&OpenWrite<'a>| {
            self.has_gap(slot.confirmed.max(write.after), self.rev.min(write.until))
        };
        let puts = || slot.open_puts.iter().filter(is_in_time);
        let deletes = || slot.open_deletes.iter().filter(is_in_time);
        let allows = |write: &OpenWrite<'a>, on| may_write(&write.outcome.to.request, key.name, on);
        let delete = deletes().any(|it| allows(it, slot.current));
        let may_be_absent = delete || has_lease;
        if !puts().any(|it| allows(it, slot.current) || (may_be_absent && allows(it, None))) {
            return Doubt { put: false, delete, expiry: has_lease };
        }
        // After an unknown put, any condition may hold.
        Doubt {
            put: true,
            delete: deletes().next().is_some(),
            expiry: has_lease || puts().any(|it| it.outcome.to.request.lease().is_some()),
        }
    }

    /// Returns whether a key exists, or `None` if that is in doubt.
    pub fn exists(&self, key: KeyRef<'a>) -> Option<bool> {
        let doubt = self.doubt(key);
        match self.get(key) {
            Some(_) => (!doubt.delete && !doubt.expiry).then_some(true),
            None => (!doubt.put).then_some(false),
        }
    }

    /// True if a key is either absent or exactly as in the model.
    pub fn knows_fields(&self, key: KeyRef<'a>) -> bool {
        self.is_exact(key) && !self.doubt(key).put
    }

    pub fn confirm(&mut self, key: KeyRef<'a>) {
        self.slots[key.index].confirmed = self.rev;
    }

    fn set(&mut self, key: KeyRef<'a>, new: Option<Version<'a>>, proof: Answer<'a>) {
        let slot = &mut self.slots[key.index];
        if let Some(keys) = slot.current.and_then(|old| self.attached.get_mut(&old.lease)) {
            keys.remove(&key);
        }
        if let Some(new) = new.filter(|it| it.lease != Id::NONE) {
            self.attached.entry(new.lease).or_default().insert(key);
        }
        slot.current = new;
        slot.proof = Some(proof);
        slot.is_inexact = false;
    }

    fn change(&mut self, key: KeyRef<'a>, new: Version<'a>, proof: Answer<'a>) {
        self.effects.changes.push(Change { new, previous: self.get(key), proof });
        self.set(key, Some(new).filter(|it| !it.is_deletion()), proof);
        self.confirm(key);
    }

    fn note_unseen_change(&mut self, key: KeyRef<'a>, proof: Answer<'a>) {
        let after = self.slots[key.index].confirmed;
        self.effects.unseen.push(UnseenChange { key: key.name, after, until: self.rev, proof });
    }

    /// Follows a response that shows a key as absent. Returns false if nothing explains that.
    pub fn accept_absence(&mut self, key: KeyRef<'a>, by: Answer<'a>) -> Result<bool, Finding<'a>> {
        let Some(old) = self.get(key) else {
            self.confirm(key);
            return Ok(true);
        };
        let doubt = self.doubt(key);
        if !doubt.delete && !doubt.expiry {
            return Ok(false);
        }
        self.note_unseen_change(key, by);
        self.set(key, None, by);
        self.confirm(key);
        if !doubt.delete && !doubt.put {
            self.end_lease(old.lease, by)?;
        }
        Ok(true)
    }

    /// Follows a response that shows a key as present, but not its value. Returns false if nothing
    /// explains that.
    pub fn accept_presence(&mut self, key: KeyRef<'a>, by: Answer<'a>) -> bool {
        if self.get(key).is_some() {
            return true;
        }
        let is_possible = self.doubt(key).put;
        if is_possible {
            self.note_unseen_change(key, by);
        }
        is_possible
    }

    pub fn put(
        &mut self,
        key: KeyRef<'a>,
        value: &'a str,
        lease: Id,
        by: Answer<'a>,
    ) -> Checked<'a> {
        let seen = self.sightings.get(&(self.rev, key.name)).copied();
        let mut checked = Ok(());
        if let Some(seen) = seen.filter(|it| it.item.version == 1 && it.item.created == self.rev) {
            checked = self.accept_absence(key, seen.by).map(drop);
        }
        let old = self.get(key);
        let mut new = Version {
            key: key.name,
            value,
            modified: self.rev,
            created: old.map_or(self.rev, |it| it.created),
            version: old.map_or(1, |it| it.version.saturating_add(1)),
            lease,
        };
        let was_exact = self.is_exact(key);
        if let Some(Sighting { item, by }) = seen
            && (item.created, item.version) != (new.created, new.version)
            && (!was_exact || self.doubt(key).put)
        {
            if was_exact {
                self.note_unseen_change(key, by);
            }
            new = Version { created: item.created, version: item.version, ..new };
        }
        let is_inexact = seen.is_none() && (!was_exact || self.doubt(key).exists());
        self.change(key, new, by);
        self.slots[key.index].is_inexact = is_inexact;
        if let Some(end) = self.effects.ended_leases.get(&lease) {
            let why = format!("The store wrote {new} after that lease had ended.");
            return Err(Finding::new(Rule::LeaseKeys, [*end, by], why));
        }
        checked
    }

    /// Deletes a key that exists.
    pub fn delete(&mut self, key: KeyRef<'a>, by: Answer<'a>) {
        self.change(key, Version::deletion(key.name, self.rev), by);
    }

    /// Deletes a key, without a response that tells whether it existed.
    pub fn delete_if_present(&mut self, key: KeyRef<'a>, by: Answer<'a>) {
        let existed = match self.doubt(key).exists() {
            true => self.sightings.contains_key(&(self.rev, key.name)),
            false => self.get(key).is_some(),
        };
        if existed {
            return self.delete(key, by);
        }
        self.set(key, None, by);
        self.confirm(key);
    }

    /// Follows a deletion that a watch received in a gap, if something explains it.
    pub fn accept_deletion(&mut self, Sighting { item, by }: Sighting<'a>) -> Checked<'a> {
        let key = self.key(&item.key);
        let doubt = self.doubt(key);
        let old = self.get(key);
        if !(doubt.delete || doubt.expiry) || (old.is_none() && !doubt.put) {
            return Ok(());
        }
        self.delete(key, by);
        match old {
            Some(old) if !doubt.delete && !doubt.put => self.end_lease(old.lease, by),
            _ => Ok(()),
        }
    }

    /// Follows a response that shows that a lease has ended by now, with all its keys.
    pub fn end_lease(&mut self, lease: Id, by: Answer<'a>) -> Checked<'a> {
        self.effects.ended_leases.entry(lease).or_insert(by);
        for key in self.attached.remove(&lease).unwrap_or_default() {
            if !self.doubt(key).expiry {
                let why = format!(
                    "The key {} still existed at revision {}, after its {} had ended.",
                    key_name(key.name),
                    self.rev,
                    lease_name(lease)
                );
                let finding = Finding::new(Rule::LeaseKeys, self.evidence(key, by), why);
                return Err(finding.about(Topic::key(key.name)));
            }
            if self.has_gap(self.rev.saturating_sub(1), self.rev)
                && self.sightings.contains_key(&(self.rev, key.name))
            {
                self.delete(key, by);
            } else {
                self.note_unseen_change(key, by);
                // An open put may have detached the key, which the model can no longer tell from
                // the put's condition.
                if !self.doubt(key).put {
                    self.set(key, None, by);
                }
            }
        }
        Ok(())
    }
}

/// False if the conditions of a request keep it from writing while `key` has this version.
fn may_write(request: &Request, key: &str, version: Option<Version<'_>>) -> bool {
    let Request::Txn { compare, failure, .. } = request else { return true };
    let is_unmet = |(name, expected): &(String, Expected)| {
        name == key
            && !matches!(expected, Expected::Compared { .. })
            && !satisfies(version, expected)
    };
    !compare.iter().any(is_unmet) || failure.iter().any(|it| !matches!(it, Request::Range(_)))
}
