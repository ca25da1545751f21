//! Users, roles and tokens, and the rules for changing them.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::tokens::Tokens;
use super::{AuthError, AuthOperation, PasswordHash, Permission, ROOT, Role, Token, TokenHash};
use crate::hash::{self, Digest};

// These limits decide what is applied, so they change only with the machine's version.

/// Maximum number of users, of roles, of a role's permissions and of a user's tokens. Another token
/// replaces the one that expires first.
const MAX_ITEMS: usize = 10_000;
/// Maximum number of a user's roles. Each request searches all of them.
const MAX_ROLES_OF_USER: usize = 1024;
/// Maximum number of tokens of all users.
const MAX_TOKENS: usize = 250_000;
/// Maximum bytes of an encoded role, and of all users and roles.
const MAX_RECORD_BYTES: usize = 1 << 20;
const MAX_TOTAL_BYTES: usize = 32 << 20;
/// Maximum number of expired tokens that one entry drops.
const EXPIRED_TOKENS_PER_ENTRY: usize = 16;

/// Users, roles and tokens. A clone costs O(1).
#[derive(Clone, Debug, Default)]
pub struct AuthStore {
    settings: Settings,
    users: OrdMap<String, Arc<User>>,
    roles: OrdMap<String, Arc<Role>>,
    tokens: Tokens,
    /// Encoded size of the users and roles.
    bytes: usize,
    /// Sum of the hashes of all records but the settings.
    digest: Digest,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    is_enabled: bool,
    /// Number of changes so far.
    changes: u64,
    /// Revision at which authentication was last disabled. Earlier tokens are invalid.
    disabled_at: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// `None` if the user needs a certificate.
    pub password: Option<PasswordHash>,
    /// Revision at which the user was added or its password changed. Earlier tokens are invalid.
    pub password_revision: u64,
    pub roles: BTreeSet<String>,
}

impl AuthStore {
    pub fn is_enabled(&self) -> bool {
        self.settings.is_enabled
    }

    /// Returns the revision: one more than the number of changes. As in etcd, enabling
    /// authentication and logins do not count.
    pub fn revision(&self) -> u64 {
        self.settings.changes.saturating_add(1)
    }

    pub(crate) fn set_revision(&mut self, revision: u64) {
        self.settings.changes = revision.saturating_sub(1);
    }

    /// Returns a value that changes whenever any caller's rights may have changed.
    pub fn generation(&self) -> (u64, bool) {
        (self.settings.changes, self.settings.is_enabled)
    }

    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name).map(Arc::as_ref)
    }

    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name).map(Arc::as_ref)
    }

    pub fn token(&self, hash: &TokenHash) -> Option<&Token> {
        self.tokens.get(hash)
    }

    /// Returns the names of all users in ascending order.
    pub fn user_names(&self) -> impl ExactSizeIterator<Item = &String> {
        self.users.keys()
    }

    /// Returns the names of all roles in ascending order.
    pub fn role_names(&self) -> impl ExactSizeIterator<Item = &String> {
        self.roles.keys()
    }

    /// Returns the user if a password that was checked at `revision` still identifies it.
    pub fn logged_in(&self, name: &str, revision: u64) -> Option<&User> {
        let valid_from = |user: &User| user.password_revision.max(self.settings.disabled_at);
        self.user(name).filter(|user| (valid_from(user)..=self.revision()).contains(&revision))
    }

    /// Performs an operation, or changes nothing.
    pub(crate) fn apply(&mut self, operation: AuthOperation) -> Result<(), AuthError> {
        operation.validate()?;
        let next = self.revision() + 1;
        let protects = |name: &str| self.is_enabled() && name == ROOT;
        match operation {
            AuthOperation::Enable => return self.enable(),
            AuthOperation::PutToken { hash, token, now } => {
                return self.put_token(hash, token, now);
            }
            AuthOperation::Disable if !self.is_enabled() => return Ok(()),
            AuthOperation::Disable => {
                (self.settings.is_enabled, self.settings.disabled_at) = (false, next);
            }
            AuthOperation::AddUser { name, .. } if self.users.contains_key(&name) => {
                return Err(AuthError::UserExists);
            }
            AuthOperation::AddUser { name, password } => {
                let user = User { password, password_revision: next, roles: BTreeSet::new() };
                self.put(Record::User(name, user))?;
            }
            AuthOperation::DeleteUser { name } | AuthOperation::DeleteRole { name }
                if protects(&name) =>
            {
                return Err(AuthError::InvalidManagement);
            }
            AuthOperation::RevokeRole { user, role } if protects(&user) && role == ROOT => {
                return Err(AuthError::InvalidManagement);
            }
            AuthOperation::DeleteUser { name } => {
                self.remove(&Record::User(name.clone(), self.copy_of_user(&name)?));
            }
            AuthOperation::ChangePassword { name, password } => {
                let user = self.copy_of_user(&name)?;
                let password = user.password.and(Some(password));
                let user = User { password, password_revision: next, roles: user.roles };
                self.put(Record::User(name, user))?;
            }
            AuthOperation::GrantRole { user: name, role } => {
                let mut user = self.copy_of_user(&name)?;
                if role != ROOT && !self.roles.contains_key(&role) {
                    return Err(AuthError::RoleNotFound);
                }
                if !user.roles.insert(role) {
                    return Ok(());
                }
                self.put(Record::User(name, user))?;
            }
            AuthOperation::RevokeRole { user: name, role } => {
                let mut user = self.copy_of_user(&name)?;
                if !user.roles.remove(&role) {
                    return Err(AuthError::RoleNotGranted);
                }
                self.put(Record::User(name, user))?;
            }
            AuthOperation::AddRole { name } if self.roles.contains_key(&name) => {
                return Err(AuthError::RoleExists);
            }
            AuthOperation::AddRole { name } => self.put(Record::Role(name, Vec::new()))?,
            AuthOperation::DeleteRole { name } => self.delete_role(&name)?,
            AuthOperation::GrantPermission { role, permission } => {
                let mut all = self.copy_of_permissions(&role)?;
                all.retain(|it| {
                    (&it.key, &it.range_end) != (&permission.key, &permission.range_end)
                });
                all.push(permission);
                self.put(Record::Role(role, all))?;
            }
            AuthOperation::RevokePermission { role, key, range_end } => {
                let mut all = self.copy_of_permissions(&role)?;
                let position = all.iter().position(|it| it.key == key && it.range_end == range_end);
                all.remove(position.ok_or(AuthError::PermissionNotGranted)?);
                self.put(Record::Role(role, all))?;
            }
        }
        self.settings.changes += 1;
        Ok(())
    }

    fn enable(&mut self) -> Result<(), AuthError> {
        if !self.user(ROOT).ok_or(AuthError::NoRootUser)?.roles.contains(ROOT) {
            return Err(AuthError::NoRootRole);
        }
        self.settings.is_enabled = true;
        Ok(())
    }

    fn delete_role(&mut self, role: &str) -> Result<(), AuthError> {
        self.remove(&Record::Role(role.to_owned(), self.copy_of_permissions(role)?));
        for (name, user) in self.users.clone() {
            if user.roles.contains(role) {
                let mut user = User::clone(&user);
                user.roles.remove(role);
                self.replace(Record::User(name, user));
            }
        }
        Ok(())
    }

    fn put_token(&mut self, hash: TokenHash, token: Token, now: u64) -> Result<(), AuthError> {
        if !self.is_enabled() {
            return Err(AuthError::NotEnabled);
        }
        // The password may have changed while the node checked it.
        self.logged_in(&token.user, token.revision).ok_or(AuthError::LoginFailed)?;
        for _ in 0..EXPIRED_TOKENS_PER_ENTRY {
            self.remove_token(self.tokens.expired(now));
        }
        if self.token(&hash).is_none() {
            self.remove_token(self.tokens.oldest_at_limit(&token.user, MAX_ITEMS));
        }
        self.put(Record::Token(hash, token))
    }

    fn remove_token(&mut self, hash: Option<TokenHash>) {
        if let Some(record) = hash.and_then(|hash| self.token_record(hash)) {
            self.remove(&record);
        }
    }

    fn copy_of_user(&self, name: &str) -> Result<User, AuthError> {
        self.user(name).cloned().ok_or(AuthError::UserNotFound)
    }

    fn copy_of_permissions(&self, role: &str) -> Result<Vec<Permission>, AuthError> {
        Ok(self.role(role).ok_or(AuthError::RoleNotFound)?.permissions().to_vec())
    }

    fn token_record(&self, hash: TokenHash) -> Option<Record> {
        Some(Record::Token(hash, self.token(&hash)?.clone()))
    }

    /// Returns the stored record with the name or hash of `record`.
    fn stored(&self, record: &Record) -> Option<Record> {
        match record {
            Record::Settings(_) => None,
            Record::Role(name, _) => {
                Some(Record::Role(name.clone(), self.copy_of_permissions(name).ok()?))
            }
            Record::User(name, _) => Some(Record::User(name.clone(), self.user(name)?.clone())),
            Record::Token(hash, _) => self.token_record(*hash),
        }
    }

    /// Adds or replaces a record if the limits allow it.
    fn put(&mut self, record: Record) -> Result<(), AuthError> {
        let before = self.stored(&record);
        let added = usize::from(before.is_none());
        let is_within_counts = match &record {
            Record::Settings(_) => true,
            Record::Role(_, all) => all.len().max(self.roles.len() + added) <= MAX_ITEMS,
            Record::User(_, user) => {
                user.roles.len() <= MAX_ROLES_OF_USER && self.users.len() + added <= MAX_ITEMS
            }
            Record::Token(..) => self.tokens.count() + added <= MAX_TOKENS,
        };
        let (bytes, freed) = (counted_bytes(&record), before.as_ref().map_or(0, counted_bytes));
        let total = self.bytes - freed + bytes;
        if !is_within_counts || bytes > MAX_RECORD_BYTES || total > MAX_TOTAL_BYTES {
            return Err(AuthError::TooMany);
        }
        self.replace(record);
        Ok(())
    }

    fn replace(&mut self, record: Record) {
        if let Some(before) = self.stored(&record) {
            self.remove(&before);
        }
        self.bytes += counted_bytes(&record);
        let record = match record {
            Record::Settings(settings) => return self.settings = settings,
            Record::Role(name, permissions) => {
                let role = Arc::new(Role::new(permissions));
                self.roles.insert(name.clone(), Arc::clone(&role));
                Record::Role(name, role.permissions().to_vec())
            }
            Record::User(ref name, ref user) => {
                self.users.insert(name.clone(), Arc::new(user.clone()));
                record
            }
            Record::Token(hash, ref token) => {
                self.tokens.insert(hash, token.clone());
                record
            }
        };
        self.digest.add(hash::of_auth_record(&record.encode()));
    }

    /// Removes a stored record.
    fn remove(&mut self, record: &Record) {
        self.bytes -= counted_bytes(record);
        self.digest.remove(hash::of_auth_record(&record.encode()));
        match record {
            Record::Settings(_) => self.settings = Settings::default(),
            Record::Role(name, _) => drop(self.roles.remove(name)),
            Record::User(name, _) => drop(self.users.remove(name)),
            Record::Token(hash, _) => drop(self.tokens.remove(hash)),
        }
    }

    /// Returns the settings, unless they are the initial ones. So a store that was never changed
    /// adds nothing to the state hash, as programs without users expect.
    fn settings_record(&self) -> Option<Record> {
        (self.settings != Settings::default()).then_some(Record::Settings(self.settings))
    }

    /// Returns all records in the order of a snapshot.
    fn records(&self) -> impl Iterator<Item = Record> {
        let role = |(name, role): (&String, &Arc<Role>)| {
            Record::Role(name.clone(), role.permissions().to_vec())
        };
        let user =
            |(name, user): (&String, &Arc<User>)| Record::User(name.clone(), User::clone(user));
        let tokens = self.tokens.iter().map(|(hash, token)| Record::Token(*hash, token.clone()));
        let named = self.roles.iter().map(role).chain(self.users.iter().map(user));
        self.settings_record().into_iter().chain(named).chain(tokens)
    }

    /// Removes and returns the first record. A snapshot empties a copy of the store in this way.
    pub(crate) fn take_first(&mut self) -> Option<Record> {
        let first = self.records().next()?;
        self.remove(&first);
        Some(first)
    }

    /// Empties the roles' sets of keys, for a known bug.
    pub(crate) fn forget_key_sets(&mut self) {
        for (name, mut role) in self.roles.clone() {
            let changed = Arc::make_mut(&mut role);
            (changed.readable, changed.writable) = Default::default();
            self.roles.insert(name, role);
        }
    }

    /// Restores a record of a snapshot.
    pub(crate) fn restore(&mut self, record: Record) -> Result<(), &'static str> {
        if self.stored(&record).is_some() {
            return Err("a user, role or token occurs twice");
        }
        self.put(record).map_err(|_| "there are too many users, roles or tokens")
    }

    pub(crate) fn digest(&self) -> Digest {
        let mut digest = self.digest;
        self.settings_record().inspect(|it| digest.add(hash::of_auth_record(&it.encode())));
        digest
    }

    /// Computes the digest from scratch.
    pub(crate) fn recompute_digest(&self) -> Digest {
        let mut digest = Digest::default();
        self.records().for_each(|record| digest.add(hash::of_auth_record(&record.encode())));
        digest
    }
}

/// Returns a record's share of [`MAX_TOTAL_BYTES`]. Tokens have none, so that logins and changes of
/// users cannot block each other.
fn counted_bytes(record: &Record) -> usize {
    match record {
        Record::Role(..) | Record::User(..) => record.encode().len(),
        Record::Settings(_) | Record::Token(..) => 0,
    }
}

/// Item of the store. The state hash covers its encoding, so variants and fields never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Record {
    Settings(Settings),
    Role(String, Vec<Permission>),
    User(String, User),
    Token(TokenHash, Token),
}

impl Record {
    pub fn encode(&self) -> Bytes {
        postcard::to_stdvec(self).expect("a record has only sized fields").into()
    }

    /// Decodes the record at the beginning of `rest`, and advances `rest` past it.
    pub fn decode(rest: &mut &[u8]) -> Result<Record, &'static str> {
        let (record, after) =
            postcard::take_from_bytes(rest).map_err(|_| "a user, role or token is malformed")?;
        *rest = after;
        Ok(record)
    }
}
