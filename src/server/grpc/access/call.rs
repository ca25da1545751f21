//! Checks, writes and audit records on behalf of the caller of one call.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::connection::{invalid, open_receipt};
use super::{
    AccessError, Action, AuditLog, AuditRecord, ConnectionAccess, Meter, WatchPermit, action,
};
use kvraft_config::AuditLevel;
use kvraft_kv::StateMachine;
use kvraft_kv::auth::{AuthError, AuthOperation, Caller, Envelope, PasswordHash, Requirement};
use kvraft_kv::protocol::{LeaseRequest, MemberRequest, Request, Response};
use kvraft_kv::version::AUTH_VERSION;
use kvraft_text::unix_millis;
use kvraft_types::limits::max_wait;
use kvraft_types::{LeaseId, LogIndex};

/// Access of one call. A stream keeps its caller after the token has expired, but not after the
/// user's password has changed.
#[derive(Clone)]
pub struct Access {
    pub connection: Rc<ConnectionAccess>,
    caller: Arc<Caller>,
    /// Usage of the caller, if it has limits.
    pub meter: Option<Arc<Meter>>,
}

impl Access {
    pub(super) fn new(connection: &Rc<ConnectionAccess>, caller: Arc<Caller>) -> Access {
        let user = caller.user().filter(|user| !user.is_empty());
        let meter = user.and_then(|user| connection.control.meters.of(user));
        // A token of a deleted user must not use up the limits of a new one with that name.
        let is_valid = |machine: &StateMachine| {
            machine.auth().is_enabled() && machine.authorize(&caller, Requirement::Login).is_ok()
        };
        let meter = meter.filter(|_| connection.inspect(is_valid) == Ok(true));
        Access { connection: Rc::clone(connection), caller, meter }
    }

    /// Checks the owner of the connection, and counts the call against the caller's limits.
    pub fn admit(&self, action: Action<'_>) -> Result<(), AccessError> {
        self.connection.check_local_user()?;
        let admitted = self.meter.as_ref().map_or(Ok(()), |meter| meter.admit());
        admitted.map_err(|exceeded| self.refuse(action, None, AccessError::Limit(exceeded)))
    }

    /// Same as [`Access::admit`], but first waits for the caller's rates, within its `timeout`.
    pub async fn admit_stream(
        &self,
        action: Action<'_>,
        timeout: Duration,
    ) -> Result<(), AccessError> {
        if let Some(meter) = &self.meter
            && tokio::time::timeout(max_wait(timeout), meter.wait_for_admission()).await.is_ok()
        {
            return self.connection.check_local_user();
        }
        self.admit(action)
    }

    /// Counts a watch against the caller's limit, for as long as the permit exists.
    pub fn open_watch(&self, action: Action<'_>) -> Result<Option<WatchPermit>, AccessError> {
        let permit = self.meter.as_ref().map(Meter::open_watch).transpose();
        permit.map_err(|exceeded| self.refuse(action, None, AccessError::Limit(exceeded)))
    }

    /// Counts bytes that the caller sends or receives.
    pub fn count_bytes(&self, bytes: impl FnOnce() -> usize) {
        if let Some(meter) = &self.meter {
            meter.count_bytes(bytes());
        }
    }

    /// Checks a right against `machine`, and records only a refusal.
    pub fn recheck(
        &self,
        machine: &StateMachine,
        needed: Requirement<'_>,
        action: Action<'_>,
    ) -> Result<(), AccessError> {
        self.connection.check_local_user_in(machine)?;
        let allowed = machine.authorize(&self.caller, needed);
        allowed.map_err(|error| self.refuse(action, Some(machine.applied_index()), error.into()))
    }

    /// Checks a right against the current state, and records the decision.
    pub fn check(&self, needed: Requirement<'_>, action: Action<'_>) -> Result<(), AccessError> {
        self.connection.inspect(|machine| {
            self.connection.check_local_user_in(machine)?;
            if machine.auth().is_enabled() {
                self.recheck(machine, needed, action)?;
                self.audit(action, AuditLog::Admin, Some(machine.applied_index()), None);
            }
            Ok(())
        })?
    }

    /// Same as [`Access::check`], but catches up with the leader before it refuses.
    pub async fn require(
        &self,
        needed: Requirement<'_>,
        action: Action<'_>,
        timeout: Duration,
    ) -> Result<(), AccessError> {
        if self.is_denied(needed) {
            self.connection.catch_up(timeout).await?;
        }
        self.check(needed, action)
    }

    /// Same as [`Access::require`], for a check that precedes the deciding one. It records only a
    /// refusal.
    pub async fn precheck(
        &self,
        needed: Requirement<'_>,
        action: Action<'_>,
        timeout: Duration,
    ) -> Result<(), AccessError> {
        if !self.is_denied(needed) {
            return Ok(());
        }
        self.connection.catch_up(timeout).await?;
        self.connection.inspect(|machine| self.recheck(machine, needed, action))?
    }

    /// True if the current state denies the right.
    pub fn is_denied(&self, needed: Requirement<'_>) -> bool {
        self.connection.inspect(|it| it.authorize(&self.caller, needed).is_err()).unwrap_or(false)
    }

    /// Writes an encoded command through the log. Returns its encoded outcome.
    pub async fn write(&self, command: Bytes, timeout: Duration) -> Result<Bytes, AccessError> {
        if Envelope::is_present(&command) {
            return Err(invalid("only a node may name the caller of a command"));
        }
        let action = Action::Command(&command);
        if !self.connection.is_enabled() {
            self.connection.check_local_user()?;
            let request = Request::Write { command: command.clone() };
            match open_receipt(self.connection.replica.ask(request, timeout).await) {
                // This node did not know that authentication is enabled. Nothing was written.
                (_, Err(AccessError::Denied(AuthError::NoUser))) => {}
                (_, outcome) => return outcome,
            }
        }
        // Keeps the writes of unknown callers out of the log.
        self.precheck(Requirement::Login, action, timeout).await?;
        let wrapped = self.caller.wrap(&command);
        // A write that waits keeps only one copy, because the node's budget counts one.
        let inner = wrapped.slice(wrapped.len() - command.len()..);
        drop(command);
        self.propose(wrapped, Action::Command(&inner), timeout).await
    }

    /// Sends a request about a lease to the leader.
    pub async fn ask_about_lease(
        &self,
        id: LeaseId,
        ask: LeaseRequest,
        timeout: Duration,
    ) -> Result<Response, AccessError> {
        let (needed, name) = match ask {
            LeaseRequest::KeepAlive => (Requirement::KeepAlive(id), "LeaseKeepAlive"),
            LeaseRequest::TimeToLive => (Requirement::Login, "LeaseTimeToLive"),
        };
        self.require(needed, Action::Lease(name, id), timeout).await?;
        Ok(self.connection.replica.ask(Request::Lease { id, ask }, timeout).await)
    }

    /// Sends a change of the members to the leader.
    pub async fn change_members(
        &self,
        change: MemberRequest,
        timeout: Duration,
    ) -> Result<Response, AccessError> {
        let (name, target) = match &change {
            MemberRequest::Add { address, .. } => ("MemberAdd", address.clone()),
            MemberRequest::Promote { node } => ("MemberPromote", node.to_string()),
            MemberRequest::Remove { node } => ("MemberRemove", node.to_string()),
            MemberRequest::Update { node, address } => {
                ("MemberUpdate", format!("{node} {address}"))
            }
        };
        // The leader does not learn the caller, so this node must not decide from an old state.
        self.connection.catch_up(timeout).await?;
        self.check(Requirement::Root, Action::Admin(name, Some(&target)))?;
        Ok(self.connection.replica.ask(Request::Member(change), timeout).await)
    }

    /// Changes users or roles.
    pub async fn change(
        &self,
        operation: AuthOperation,
        timeout: Duration,
    ) -> Result<(), AccessError> {
        let action = Action::Auth(&operation);
        self.precheck(Requirement::Root, action, timeout).await?;
        operation.validate()?;
        if self.connection.inspect(StateMachine::version)? < AUTH_VERSION {
            self.connection.catch_up(timeout).await?;
            if self.connection.inspect(StateMachine::version)? < AUTH_VERSION {
                return Err(AccessError::Unsupported);
            }
        }
        self.propose(self.caller.wrap_operation(&operation), action, timeout).await.map(drop)
    }

    /// Hashes a new password. Only root may cause that work.
    pub async fn hash_password(
        &self,
        password: String,
        action: Action<'_>,
        timeout: Duration,
    ) -> Result<PasswordHash, AccessError> {
        self.precheck(Requirement::Root, action, timeout).await?;
        self.connection.control.passwords.hash(password, timeout).await
    }

    async fn propose(
        &self,
        command: Bytes,
        action: Action<'_>,
        timeout: Duration,
    ) -> Result<Bytes, AccessError> {
        let mut unanswered = Unanswered { access: self, action: Some(action) };
        let response = self.connection.replica.ask(Request::Write { command }, timeout).await;
        unanswered.action = None;
        let (index, outcome) = open_receipt(response);
        self.audit(action, AuditLog::Admin, index, outcome.as_ref().err());
        outcome
    }

    fn refuse(
        &self,
        action: Action<'_>,
        index: Option<LogIndex>,
        error: AccessError,
    ) -> AccessError {
        self.audit(action, AuditLog::Requests, index, Some(&error));
        error
    }

    /// Counts and records a request. `admin_log` takes it if it is administration and not denied.
    pub(super) fn audit(
        &self,
        action: Action<'_>,
        admin_log: AuditLog,
        index: Option<LogIndex>,
        error: Option<&AccessError>,
    ) {
        let ConnectionAccess { control, api, address, .. } = &*self.connection;
        let is_denied = error.is_some_and(|error| control.counters.count_refusal(error));
        let is_wanted =
            |level| control.audit_level >= if is_denied { AuditLevel::Admin } else { level };
        let Some(sink) = control.audit.as_ref().filter(|_| is_wanted(action.lowest_level())) else {
            return;
        };
        let (level, action, targets) = action.describe();
        if !is_wanted(level) || *self.caller == Caller::System {
            return;
        }
        let is_decided = !matches!(error, Some(AccessError::Replica(_)));
        let record = AuditRecord {
            time: unix_millis(),
            node: control.node,
            user: self.caller.user().filter(|user| !user.is_empty()).map(action::text),
            api: (*api).to_owned(),
            from: address.clone(),
            action,
            targets,
            index,
            allowed: is_decided.then_some(!is_denied),
            error: error.map(ToString::to_string),
        };
        // Any user can cause an undecided record, by cancelling a call.
        let is_root = || !self.is_denied(Requirement::Root);
        let is_admin = level == AuditLevel::Admin && !is_denied && (is_decided || is_root());
        sink.record(if is_admin { admin_log } else { AuditLog::Requests }, record);
    }
}

/// Records a write whose call ends before its result. Otherwise a client could write without a
/// trace, by cancelling at once.
struct Unanswered<'a> {
    access: &'a Access,
    action: Option<Action<'a>>,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(action) = self.action {
            let unknown = Response::Unknown("the call ended before its result was known".into());
            self.access.audit(action, AuditLog::Admin, None, Some(&AccessError::Replica(unknown)));
        }
    }
}
