//! The rights that each request needs, and the check that a caller has them.

use std::sync::Arc;

use super::permission::KeySet;
use super::{AuthError, AuthStore, Caller, ROOT, Role, User};
use crate::store::Store;
use crate::{
    KeyValue, Operation, OperationResult, Outcome, Query, RequestOp, ResponseOp, StateMachine,
    Transaction, TransactionResult,
};
use kvraft_types::LeaseId;
use kvraft_types::known_bugs::{AccessBug, EnabledBug};

/// Maximum number of leases whose keys are checked for one listing. The check runs on the node's
/// thread, so it must not delay a heartbeat.
const MAX_CHECKED_LEASES: u64 = 20_000;

/// Right that a request needs.
#[derive(Clone, Copy, Debug)]
pub enum Requirement<'a> {
    /// Any valid token or certificate.
    Login,
    /// The role root.
    Root,
    /// Being this user, or having the role root.
    User(&'a str),
    /// Having this role, or the role root.
    Role(&'a str),
    /// Reading all keys from `start` to before `end`. An empty end means no upper bound.
    Read {
        start: &'a [u8],
        end: &'a [u8],
    },
    /// Writing every key of the lease.
    KeepAlive(LeaseId),
    Query(&'a Query),
    Operation(&'a Operation),
}

impl StateMachine {
    /// Returns the users and roles.
    pub fn auth(&self) -> &AuthStore {
        &self.auth
    }

    /// Checks that `caller` has a right in the current state.
    pub fn authorize(&self, caller: &Caller, needed: Requirement<'_>) -> Result<(), AuthError> {
        // Only members can propose these, so they need no caller.
        if let Requirement::Operation(operation) = needed
            && operation.is_internal()
        {
            return Ok(());
        }
        // Confirms reads and opens sessions. A node's greeting contains the revision too.
        if matches!(needed, Requirement::Query(Query::Revision)) {
            return Ok(());
        }
        match self
            .auth
            .rights(caller, self.options.bugs)?
            .is_none_or(|rights| rights.include(needed, &self.store))
        {
            true => Ok(()),
            false => Err(AuthError::PermissionDenied),
        }
    }
}

impl Operation {
    /// True if no client can propose the operation.
    pub(crate) fn is_internal(&self) -> bool {
        use Operation::{Announce, Enlist, LeaseCheckpoint, RaiseVersion};
        matches!(self, RaiseVersion { .. } | LeaseCheckpoint(_) | Announce(_) | Enlist { .. })
    }
}

impl AuthStore {
    /// Returns the rights of `caller`, or `None` if it may do everything.
    pub(crate) fn rights<'a>(
        &'a self,
        caller: &'a Caller,
        bugs: EnabledBug,
    ) -> Result<Option<Rights<'a>>, AuthError> {
        let (name, user) = match caller {
            _ if !self.is_enabled() => return Ok(None),
            Caller::System => return Ok(None),
            Caller::Anonymous => return Err(AuthError::NoUser),
            Caller::Token { revision, .. }
                if bugs.is(AccessBug::ChangeEndsAllTokens) && *revision < self.revision() =>
            {
                return Err(AuthError::InvalidToken);
            }
            Caller::Token { user, revision } => {
                (user, Some(self.logged_in(user, *revision).ok_or(AuthError::InvalidToken)?))
            }
            Caller::Certificate { user } => (user, self.user(user)),
        };
        let is_root = user.is_some_and(|user| user.roles.contains(ROOT));
        Ok((!is_root).then_some(Rights { auth: self, name, user, bugs }))
    }
}

/// Rights of a user without the role root.
#[derive(Clone, Copy)]
pub(crate) struct Rights<'a> {
    auth: &'a AuthStore,
    name: &'a str,
    /// `None` if a certificate names a user that does not exist.
    user: Option<&'a User>,
    bugs: EnabledBug,
}

/// Selects the keys that a role may read, or those that it may write.
type Access = fn(&Role) -> &KeySet;
const READ: Access = |role| &role.readable;
const WRITE: Access = |role| &role.writable;

impl<'a> Rights<'a> {
    pub fn include(&self, needed: Requirement<'_>, store: &Store) -> bool {
        match needed {
            Requirement::Login => true,
            Requirement::Root => false,
            Requirement::User(name) => name == self.name,
            Requirement::Role(role) => self.user.is_some_and(|user| user.roles.contains(role)),
            Requirement::Read { start, end } => self.cover(READ, start, end),
            Requirement::KeepAlive(id) => self.cover_lease(WRITE, id, store),
            Requirement::Query(query) => self.allow_query(query, store),
            Requirement::Operation(operation) => self.allow_operation(operation, store),
        }
    }

    fn allow_query(&self, query: &Query, store: &Store) -> bool {
        match query {
            Query::Get { key } => self.cover_key(READ, key),
            Query::Range(range) => self.cover(READ, &range.start, &range.end),
            Query::Lease { id, keys, .. } => !keys || self.cover_lease(READ, *id, store),
            Query::Leases { .. } if self.cover(READ, &[], &[]) => true,
            Query::Leases { .. } => {
                let leases = store.leases();
                leases.count() <= MAX_CHECKED_LEASES
                    && leases.after(LeaseId(0)).all(|(id, _)| self.cover_lease(READ, *id, store))
            }
            Query::Revision => true,
            Query::Transaction(transaction) => self.allow_transaction(transaction, store),
        }
    }

    fn allow_operation(&self, operation: &Operation, store: &Store) -> bool {
        match operation {
            Operation::Put { key, .. } | Operation::Delete { key } => self.cover_key(WRITE, key),
            Operation::CompareAndSwap { key, .. } => {
                self.cover_key(READ, key) && self.cover_key(WRITE, key)
            }
            Operation::Transaction(transaction) => self.allow_transaction(transaction, store),
            Operation::LeaseGrant { .. } => true,
            Operation::LeaseRevoke { id } => self.cover_lease(WRITE, *id, store),
            Operation::Compact { .. } | Operation::Alarm(_) => false,
            Operation::RaiseVersion { .. }
            | Operation::LeaseCheckpoint(_)
            | Operation::Announce(_)
            | Operation::Enlist { .. } => true,
        }
    }

    /// Checks both branches, because a refusal of only one would reveal the comparisons' result.
    fn allow_transaction(&self, transaction: &Transaction, store: &Store) -> bool {
        let allow = |operation: &RequestOp| match operation {
            RequestOp::Range(range) => self.cover(READ, &range.start, &range.end),
            RequestOp::Put(put) => {
                self.cover_key(WRITE, &put.key)
                    && (!put.prev_kv
                        || self.cover_key(READ, &put.key)
                        || self.bugs.is(AccessBug::PrevKvUnchecked))
                    && self.cover_lease(WRITE, put.lease, store)
            }
            RequestOp::DeleteRange(delete) => {
                self.cover(WRITE, &delete.start, &delete.end)
                    && (!delete.prev_kv || self.cover(READ, &delete.start, &delete.end))
            }
            RequestOp::Transaction(_) if self.bugs.is(AccessBug::NestedTxnUnchecked) => true,
            RequestOp::Transaction(inner) => self.allow_transaction(inner, store),
        };
        transaction.compare.iter().all(|compare| self.cover(READ, &compare.start, &compare.end))
            && transaction.success.iter().chain(&transaction.failure).all(allow)
    }

    /// Returns the end of a permitted range that contains `key`; empty if it has none.
    fn end_of_range_with(&self, access: Access, key: &[u8]) -> Option<&'a [u8]> {
        let mut roles = self.user?.roles.iter().filter_map(|name| self.auth.role(name));
        roles.find_map(|role| access(role).end_of_range_with(key))
    }

    fn cover_key(&self, access: Access, key: &[u8]) -> bool {
        self.end_of_range_with(access, key).is_some()
    }

    /// True if the ranges of all roles together leave no gap between `start` and `end`.
    fn cover(&self, access: Access, start: &[u8], end: &[u8]) -> bool {
        // No key is empty.
        let mut next = if start.is_empty() { &[0] } else { start };
        while let Some(reached) = self.end_of_range_with(access, next) {
            if reached.is_empty() || (!end.is_empty() && reached >= end) {
                return true;
            }
            next = reached;
        }
        false
    }

    /// True if every key of the lease is permitted. Visits one key for each permitted range, so a
    /// lease with a million keys costs no more than a small one.
    fn cover_lease(&self, access: Access, id: LeaseId, store: &Store) -> bool {
        let mut next: &[u8] = &[];
        while let Some(key) = store.first_leased_key(id, next) {
            match self.end_of_range_with(access, key) {
                None => return false,
                Some([]) => break,
                Some(reached) => next = reached,
            }
        }
        true
    }

    /// Removes the keys that the user may no longer read from the stored outcome of a retry.
    pub fn redact(&self, outcome: &mut Outcome) {
        match &mut outcome.effect {
            OperationResult::Unchanged { found } => drop(found.take_if(|it| !self.may_see(it))),
            OperationResult::Transaction(result) => self.redact_result(Arc::make_mut(result)),
            _ => {}
        }
    }

    fn redact_result(&self, result: &mut TransactionResult) {
        for response in &mut result.responses {
            match response {
                ResponseOp::Range { items, .. } | ResponseOp::DeleteRange { prev: items, .. } => {
                    items.retain(|item| self.may_see(item));
                }
                ResponseOp::Put { prev } => drop(prev.take_if(|it| !self.may_see(it))),
                ResponseOp::Transaction(inner) => self.redact_result(inner),
            }
        }
    }

    fn may_see(&self, item: &KeyValue) -> bool {
        self.cover_key(READ, &item.key)
    }
}
