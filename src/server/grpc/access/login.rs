//! Identification of the callers on a connection, and logins.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use crate::access::connection::{ConnectionAccess, invalid, open_receipt};
use crate::access::tokens::Lookup;
use crate::access::{Access, AccessError, Action, AuditLog};
use kvraft_kv::StateMachine;
use kvraft_kv::auth::{AuthError, AuthOperation, Caller};
use kvraft_kv::protocol::Request;
use kvraft_text::unix_millis;

/// Time limit for the entry that extends a token.
const EXTENSION_TIMEOUT: Duration = Duration::from_secs(5);

impl ConnectionAccess {
    /// Returns the access of a call without a token.
    pub fn without_token(self: &Rc<Self>) -> Access {
        Access::new(self, Arc::clone(&self.default_caller))
    }

    /// Returns the access of a call that the node makes itself, such as a health check.
    pub fn as_system(self: &Rc<Self>) -> Access {
        Access::new(self, Arc::new(Caller::System))
    }

    /// Returns the access of a call with this token, which may be empty. An invalid token is no
    /// error here: as in etcd, it is refused only if authentication is enabled.
    pub async fn identify(
        self: &Rc<Self>,
        token: &[u8],
        timeout: Duration,
    ) -> Result<Access, AccessError> {
        if token.is_empty() {
            return Ok(self.without_token());
        }
        let now = unix_millis() / 1000;
        if let Some(caller) = self.control.tokens.cached(token, now) {
            return Ok(Access::new(self, caller));
        }
        let look_up = || self.inspect(|it| self.control.tokens.look_up(token, it.auth(), now));
        let mut found = look_up().unwrap_or(Lookup::Invalid);
        if found == Lookup::Unknown {
            match self.catch_up(timeout).await {
                Ok(()) => found = look_up()?,
                Err(error) if self.is_enabled() => return Err(error),
                Err(_) => {}
            }
        }
        let Lookup::Valid(caller, extension) = found else {
            // No user has an empty name.
            return Ok(Access::new(
                self,
                Arc::new(Caller::Token { user: String::new(), revision: 0 }),
            ));
        };
        if let Some(extension) = extension {
            tokio::task::spawn_local(self.put_token(&extension, EXTENSION_TIMEOUT));
        }
        Ok(Access::new(self, caller))
    }

    /// Checks a password and returns a new token.
    pub async fn log_in(
        self: &Rc<Self>,
        name: String,
        password: String,
        timeout: Duration,
    ) -> Result<String, AccessError> {
        self.catch_up(timeout).await?;
        let (is_enabled, user, revision, index) = self.inspect(|machine| {
            let auth = machine.auth();
            (auth.is_enabled(), auth.user(&name).cloned(), auth.revision(), machine.applied_index())
        })?;
        if !is_enabled {
            return Err(AuthError::NotEnabled.into());
        }
        // An unknown name is not recorded, because it may be a password in the wrong field.
        let caller = match user.is_some() {
            true => Caller::Token { user: name.clone(), revision },
            false => Caller::Anonymous,
        };
        let stored = user.and_then(|user| user.password);
        let token = match self.control.passwords.verify(password, stored, timeout).await? {
            true => self.issue_token(name, revision, timeout).await,
            false => Err(AuthError::LoginFailed.into()),
        };
        self.control.counters.logins.fetch_add(token.is_ok().into(), Ordering::Relaxed);
        let (access, action) =
            (Access::new(self, Arc::new(caller)), Action::Admin("Authenticate", None));
        access.audit(action, AuditLog::Requests, Some(index), token.as_ref().err());
        token
    }

    async fn issue_token(
        &self,
        user: String,
        revision: u64,
        timeout: Duration,
    ) -> Result<String, AccessError> {
        let issued = self.control.tokens.issue(user, revision, unix_millis() / 1000);
        let (token, operation) = issued.ok_or_else(|| invalid("the token cannot be signed"))?;
        if let Some(operation) = operation {
            self.put_token(&operation, timeout).await?;
        }
        Ok(token)
    }

    fn put_token(
        &self,
        operation: &AuthOperation,
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, AccessError>> + use<> {
        let command = Caller::System.wrap_operation(operation);
        let response = self.replica.ask(Request::Write { command }, timeout);
        async move { open_receipt(response.await).1 }
    }

    /// Records a request that needs no rights, because only the cluster's owner can connect.
    pub fn record_owners_request(self: &Rc<Self>, name: &str, target: Option<&str>) {
        if self.is_enabled() {
            let index = self.inspect(StateMachine::applied_index).ok();
            self.without_token().audit(Action::Admin(name, target), AuditLog::Admin, index, None);
        }
    }
}
