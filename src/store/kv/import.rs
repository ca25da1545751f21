//! Construction of a state from the records of an etcd.
//!
//! The changes are replayed with their own numbers, and the history is then compacted where etcd's
//! was. The records are not trusted.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::auth::{
    AuthOperation, PasswordHash, Permission, PermissionKind, Record, User, validate_name,
};
use super::limits::MAX_LEASE_TTL;
use super::revision_bump::MAX_REVISION;
use super::version::LATEST_VERSION;
use super::{KeyValue, StateMachine};
use kvraft_types::{LeaseId, LogIndex, Revision};

/// State that is being imported.
pub struct Import {
    machine: StateMachine,
    changes: Vec<KeyValue>,
    /// Keys whose latest change names a lease that does not exist, with the index of that change.
    detached: BTreeMap<Bytes, usize>,
}

impl Import {
    /// Begins a state as of the entry `applied`.
    pub fn new(applied: LogIndex) -> Import {
        let mut machine = StateMachine { applied, ..StateMachine::new() };
        machine.start_at(LATEST_VERSION);
        Import { machine, changes: Vec::new(), detached: BTreeMap::new() }
    }

    /// Sets the revision of users and roles. It must precede the users.
    pub fn set_auth_revision(&mut self, revision: u64) {
        self.machine.auth.set_revision(revision);
    }

    /// Adds a role with the rights that the permissions give in etcd, which also stores repeated
    /// ranges, empty ranges, and ranges from the empty key.
    pub fn add_role(
        &mut self,
        name: &[u8],
        permissions: impl Iterator<Item = Permission>,
    ) -> Result<(), String> {
        let mut kinds = BTreeMap::new();
        for Permission { mut key, range_end, kind } in permissions {
            if key.is_empty() && !range_end.is_empty() {
                key = Bytes::from_static(&[0]);
            }
            let merged = kinds.entry((key, range_end)).or_insert(kind);
            if *merged != kind {
                *merged = PermissionKind::ReadWrite;
            }
        }
        let all =
            kinds.into_iter().map(|((key, range_end), kind)| Permission { key, range_end, kind });
        let role = Record::Role(parse_name(name)?, all.filter(|it| !it.is_empty()).collect());
        Ok(self.machine.auth.restore(role)?)
    }

    pub fn add_user(
        &mut self,
        name: &[u8],
        password: Option<PasswordHash>,
        roles: Vec<String>,
    ) -> Result<(), String> {
        let roles = roles.iter().map(|it| parse_name(it.as_bytes())).collect::<Result<_, _>>()?;
        let user = User { password, password_revision: self.machine.auth.revision(), roles };
        Ok(self.machine.auth.restore(Record::User(parse_name(name)?, user))?)
    }

    /// Enables authentication. It must follow the users.
    pub fn enable_auth(&mut self) -> Result<(), String> {
        self.machine.auth.apply(AuthOperation::Enable).map_err(|error| error.to_string())
    }

    /// Adds a lease. Leases must come in ascending order, and before the changes.
    pub fn add_lease(&mut self, id: LeaseId, granted: u64, remaining: u64) -> Result<(), String> {
        if granted == 0 || granted.max(remaining) > MAX_LEASE_TTL {
            return Err(format!("the lease {:x} has an impossible TTL", id.0));
        }
        Ok(self.machine.store.restore_lease(id, granted, remaining)?)
    }

    /// Adds the next change. A deletion has the version zero.
    pub fn add_change(&mut self, change: KeyValue) {
        match change.lease.0 != 0 && self.machine.lease(change.lease).is_none() {
            true => self.detached.insert(change.key.clone(), self.changes.len()),
            false => self.detached.remove(&change.key),
        };
        self.changes.push(change);
    }

    /// Returns the number of current keys that will have no lease, because theirs does not exist.
    pub fn detached_keys(&self) -> usize {
        self.detached.len()
    }

    /// Returns the state, whose history begins at `compacted`.
    pub fn finish(self, compacted: Option<Revision>) -> Result<StateMachine, String> {
        let Import { mut machine, mut changes, detached } = self;
        detached.into_values().for_each(|index| changes[index].lease = LeaseId(0));
        let (mut sub, mut written) = (0, BTreeSet::new());
        for change in changes {
            let (revision, last) = (change.mod_revision, machine.revision());
            let next = last.max(compacted.unwrap_or_default()).0 + 1;
            if !(last.0.max(2)..=next.min(MAX_REVISION)).contains(&revision.0) {
                return Err(format!("revision {revision} follows revision {last}"));
            }
            if revision > last {
                (sub, written) = (0, BTreeSet::new());
            }
            if change.version != 0 && !written.insert(change.key.clone()) {
                return Err(format!("revision {revision} puts a key twice"));
            }
            let replayed = machine.store.replay(change, sub);
            replayed.map_err(|why| format!("at revision {revision}, {why}"))?;
            sub += 1;
        }
        if let Some(revision) = compacted {
            machine.store.skip_to(revision);
        }
        Ok(machine)
    }
}

fn parse_name(name: &[u8]) -> Result<String, String> {
    let name = str::from_utf8(name).ok().filter(|name| !name.is_empty());
    let name = name.ok_or("a name is empty or not UTF-8")?;
    validate_name(name).map(|()| name.to_owned()).map_err(|error| error.to_string())
}
