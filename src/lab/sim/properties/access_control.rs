//! Access control: a command takes effect if and only if its caller has the right at its index.
//!
//! Why it matters: a check before the proposal can be outdated by the time the entry is applied,
//! and a replica that decides differently from the others diverges.
//!
//! Checked when entries are applied, on every replica, against a naive model that follows the log.
//! It knows only what [runs with users](crate::users) contain: permissions on single keys. The
//! `readers` compare reads and watches with the same model.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::{PropertyResult, Rule};
use kvraft_kv::auth::{AuthOperation, Caller, Envelope, PermissionKind, ROOT};
use kvraft_kv::{
    Command, Operation, OperationResult, Outcome, Refusal, RequestOp, SessionId, Transaction,
};
use kvraft_types::{LogIndex, NodeId, Revision};

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "access control",
    section: "docs/security.md",
    says: "a request is denied exactly if its caller lacks the right in the state that serves it",
};

/// Users and roles after the last entry that any node has applied, and the decisions so far.
#[derive(Debug, Default)]
pub struct AccessControl {
    is_enabled: bool,
    changes: u64,
    disabled_at: u64,
    /// Revision at which each user was added.
    users: BTreeMap<String, u64>,
    roles: BTreeMap<String, BTreeMap<Bytes, PermissionKind>>,
    /// Pairs of a user and one of its roles.
    members: BTreeSet<(String, String)>,
    /// True for each command that must be allowed.
    expected: BTreeMap<LogIndex, bool>,
    in_sessions: BTreeMap<(SessionId, u64), bool>,
    revision: Revision,
    /// Rights to read after each change of users and roles.
    periods: Vec<Period>,
}

#[derive(Debug)]
struct Period {
    /// Entry with which it begins, and the store's revision there.
    index: LogIndex,
    revision: Revision,
    /// Users with the keys that each may read. `None` if authentication is disabled.
    readable: Option<BTreeSet<(String, Bytes)>>,
}

/// One user's right to read one key, between two changes of users and roles.
pub struct ReadRight {
    pub is_granted: bool,
    /// Revisions that the store had meanwhile.
    pub revisions: RangeInclusive<Revision>,
}

impl AccessControl {
    /// Follows an entry when the first node applies it.
    pub fn committed(
        &mut self,
        index: LogIndex,
        entry: &[u8],
        outcome: Option<&Outcome>,
    ) -> PropertyResult {
        let Envelope { caller, operation, command } = Envelope::open(entry);
        self.revision = self.revision.max(outcome.map_or(Revision(0), |outcome| outcome.revision));
        if let Some(operation) = operation {
            if self.is_root(&caller) {
                self.change(operation);
                self.begin_period(index);
            }
            return Ok(());
        }
        // Runs without users must not pay for decoding every command once more.
        if caller == Caller::Anonymous && !self.is_enabled {
            return Ok(());
        }
        let Ok(Command { session, operation }) = Command::decode(command) else { return Ok(()) };
        let has_right = match &operation {
            Operation::Put { .. } | Operation::Transaction(_) if caller == Caller::Anonymous => {
                return RULE.violated(format!("the command at index {index} has lost its caller"));
            }
            _ if caller == Caller::Anonymous => return Ok(()),
            Operation::Put { key, .. } => self.allows(&caller, key, PermissionKind::Write),
            Operation::Transaction(transaction) => self.allows_all(&caller, transaction),
            _ => self.is_root(&caller),
        };
        let is_stale = OperationResult::Refused(Refusal::StaleSequence);
        let is_allowed = match session {
            _ if self.is_enabled && !self.is_valid(&caller) => false,
            _ if outcome.is_some_and(|outcome| outcome.effect == is_stale) => return Ok(()),
            Some(stamp) => *self.in_sessions.entry((stamp.id, stamp.sequence)).or_insert(has_right),
            None => has_right,
        };
        self.expected.insert(index, is_allowed);
        Ok(())
    }

    /// Checks a node's decision on the entry at `index`.
    pub fn decided(&self, id: NodeId, index: LogIndex, is_allowed: bool) -> PropertyResult {
        match self.expected.get(&index) {
            Some(false) if is_allowed => RULE.violated(format!(
                "node {id} applied the command at index {index}, whose caller had no right to it"
            )),
            Some(true) if !is_allowed => RULE.violated(format!(
                "node {id} denied the command at index {index}, whose caller had the right to it"
            )),
            _ => Ok(()),
        }
    }

    /// Returns the right in the state at index `from`, and in all later ones.
    pub fn read_rights(
        &self,
        user: Option<&str>,
        key: &Bytes,
        from: LogIndex,
    ) -> impl Iterator<Item = ReadRight> {
        let reader = (user.unwrap_or_default().to_owned(), key.clone());
        let begun = self.periods.partition_point(|period| period.index <= from);
        (begun..=self.periods.len()).map(move |next| {
            let period = next.checked_sub(1).map(|position| &self.periods[position]);
            let readable = period.and_then(|period| period.readable.as_ref());
            let first = period.map_or(Revision(0), |period| period.revision);
            let last = self.periods.get(next).map_or(Revision(u64::MAX), |next| next.revision);
            let is_granted = readable.is_none_or(|readable| readable.contains(&reader));
            ReadRight { is_granted, revisions: first..=last }
        })
    }

    fn begin_period(&mut self, index: LogIndex) {
        let mut readable = BTreeSet::new();
        for (user, role) in &self.members {
            let permissions = self.roles.get(role).into_iter().flatten();
            let keys = permissions.filter(|(_, kind)| **kind != PermissionKind::Write);
            readable.extend(keys.map(|(key, _)| (user.clone(), key.clone())));
        }
        let readable = self.is_enabled.then_some(readable);
        self.periods.push(Period { index, revision: self.revision, readable });
    }

    fn is_valid(&self, caller: &Caller) -> bool {
        let Caller::Token { user, revision } = caller else { return *caller != Caller::Anonymous };
        let since = self.users.get(user).map(|added_at| self.disabled_at.max(*added_at));
        since.is_some_and(|since| since <= *revision && *revision <= self.changes + 1)
    }

    fn roles_of<'a>(&'a self, caller: &'a Caller) -> impl Iterator<Item = &'a str> {
        let is_own = move |user: &String| caller.user() == Some(user) && self.is_valid(caller);
        self.members.iter().filter(move |(user, _)| is_own(user)).map(|(_, role)| role.as_str())
    }

    fn is_root(&self, caller: &Caller) -> bool {
        !self.is_enabled || *caller == Caller::System || self.roles_of(caller).any(|it| it == ROOT)
    }

    fn allows(&self, caller: &Caller, key: &Bytes, needed: PermissionKind) -> bool {
        let mut kinds = self.roles_of(caller).filter_map(|role| self.roles.get(role)?.get(key));
        self.is_root(caller) || kinds.any(|kind| [needed, PermissionKind::ReadWrite].contains(kind))
    }

    fn allows_all(&self, caller: &Caller, transaction: &Transaction) -> bool {
        transaction.success.iter().all(|operation| match operation {
            RequestOp::Put(put) => {
                self.allows(caller, &put.key, PermissionKind::Write)
                    && (!put.prev_kv || self.allows(caller, &put.key, PermissionKind::Read))
            }
            RequestOp::Transaction(inner) => self.allows_all(caller, inner),
            RequestOp::Range(_) | RequestOp::DeleteRange(_) => self.is_root(caller),
        })
    }

    fn change(&mut self, operation: AuthOperation) {
        let next = self.changes + 2;
        let is_changed = match operation {
            AuthOperation::Enable => {
                self.is_enabled = self.members.contains(&(ROOT.into(), ROOT.into()));
                false
            }
            AuthOperation::Disable if self.is_enabled => {
                (self.is_enabled, self.disabled_at) = (false, next);
                true
            }
            AuthOperation::AddUser { name, .. } => *self.users.entry(name).or_insert(next) == next,
            AuthOperation::AddRole { name } => {
                !self.roles.contains_key(&name)
                    && self.roles.insert(name, BTreeMap::new()).is_none()
            }
            AuthOperation::DeleteUser { name } => {
                self.members.retain(|(user, _)| *user != name);
                self.users.remove(&name).is_some()
            }
            AuthOperation::DeleteRole { name } => {
                self.members.retain(|(_, role)| *role != name);
                self.roles.remove(&name).is_some()
            }
            AuthOperation::GrantRole { user, role } => {
                let exists = role == ROOT || self.roles.contains_key(&role);
                exists && self.users.contains_key(&user) && self.members.insert((user, role))
            }
            AuthOperation::RevokeRole { user, role } => self.members.remove(&(user, role)),
            AuthOperation::GrantPermission { role, permission } => {
                let role = self.roles.get_mut(&role);
                role.map(|keys| keys.insert(permission.key, permission.kind)).is_some()
            }
            AuthOperation::RevokePermission { role, key, .. } => {
                self.roles.get_mut(&role).is_some_and(|keys| keys.remove(&key).is_some())
            }
            _ => false,
        };
        self.changes += u64::from(is_changed);
    }
}
