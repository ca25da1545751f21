//! Access control on a node, the same for gRPC, JSON and the native API.
//!
//! The [state machine](kvraft_kv::auth) decides what a caller may do. This module does the
//! parts that need a clock, secrets or much time: it establishes who the caller is, enforces the
//! limits of each user, and writes the audit log.
//!
//! ```text
//!   AccessControl (one for the node): tokens, passwords, limits, audit log
//!     └─► ConnectionAccess (one for each connection): address, certificate
//!           └─► Access (one for each call): the caller ──► write, check, require
//! ```
//!
//! # The rule
//! - [Another user of the machine](kvraft_net::local_users) is served only while authentication is
//!   enabled. The state that decides a request decides this too, because the owner may disable
//!   authentication while that user is connected.
//! - A token takes precedence over a certificate.
//! - A write carries its caller into the log, and is decided when it is applied.
//! - A read is checked against the state that answers it.
//! - A node may lag behind a login or a grant. So it catches up with the leader before it refuses
//!   an unknown token or any other request.
//! - A node serves only its status and members until it has caught up after its start: see
//!   `replica::start_barrier`.
//!
//! While authentication is disabled, a request without a token costs one look at the state.

mod action;
mod audit;
pub mod bcrypt_hash;
mod call;
mod connection;
mod jwt;
mod limits;
mod login;
mod password;
mod tokens;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::LocalBoxFuture;

use kvraft_config::{AuditLevel, NodeConfig, TokenSettings};
use kvraft_kv::StateMachine;
use kvraft_kv::auth::AuthError;
use kvraft_kv::protocol::{Request, Response};
use kvraft_net::local_users::{LocalUsers, OtherUser};
use kvraft_net::tls::TlsError;
use kvraft_types::{ClusterId, NodeId};

pub use action::Action;
pub use audit::{AuditLog, AuditRecord, AuditSink};
pub use call::Access;
pub use connection::ConnectionAccess;
pub use limits::{LimitExceeded, Meter, WatchPermit};

/// Replica of this node, as one connection uses it.
pub trait LocalReplica {
    /// Sends a request. Returns the response, or a timeout error after `timeout`.
    fn ask(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response>;

    /// Waits until the local state contains every write that was acknowledged before this call.
    fn catch_up(&self, timeout: Duration) -> LocalBoxFuture<'static, Result<(), Response>>;

    /// False until the state that this thread sees has caught up after the node's start.
    fn may_serve(&self) -> bool;

    /// Calls `look` with the current state, unless the node is repairing its log.
    fn inspect(&self, look: &mut dyn FnMut(&StateMachine));
}

/// Reason why a request was not served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessError {
    Denied(AuthError),
    OtherUser(OtherUser),
    Limit(LimitExceeded),
    /// Some member's program does not support users.
    Unsupported,
    /// The replica gave this response instead of a result.
    Replica(Response),
}

impl fmt::Display for AccessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AccessError::Denied(error) => error.fmt(f),
            AccessError::OtherUser(user) => user.fmt(f),
            AccessError::Limit(exceeded) => exceeded.fmt(f),
            AccessError::Unsupported => f.write_str("a member's program is too old for users"),
            AccessError::Replica(
                Response::Refused { message, .. } | Response::Unknown(message),
            ) => f.write_str(message),
            AccessError::Replica(_) => f.write_str("the replica returned an unexpected response"),
        }
    }
}

impl From<AuthError> for AccessError {
    fn from(error: AuthError) -> AccessError {
        AccessError::Denied(error)
    }
}

/// Labels of [`AccessCounters::refusals`].
pub const REFUSAL_REASONS: [&str; 5] =
    ["no_user", "invalid_token", "login_failed", "permission_denied", "limit"];

/// Metrics of access control.
#[derive(Debug, Default)]
pub struct AccessCounters {
    pub logins: AtomicU64,
    /// Refused requests, by [reason](REFUSAL_REASONS).
    pub refusals: [AtomicU64; REFUSAL_REASONS.len()],
}

impl AccessCounters {
    /// Counts an error and returns true, if it denies access.
    fn count_refusal(&self, error: &AccessError) -> bool {
        let reason = match error {
            AccessError::Denied(AuthError::NoUser) => 0,
            AccessError::Denied(AuthError::InvalidToken) => 1,
            AccessError::Denied(AuthError::LoginFailed) => 2,
            AccessError::Denied(AuthError::PermissionDenied) | AccessError::OtherUser(_) => 3,
            AccessError::Limit(_) => 4,
            _ => return false,
        };
        self.refusals[reason].fetch_add(1, Ordering::Relaxed);
        true
    }
}

/// Access control of one node.
pub struct AccessControl {
    node: NodeId,
    tokens: tokens::Tokens,
    passwords: password::PasswordHasher,
    meters: limits::Meters,
    audit_level: AuditLevel,
    audit: Option<Arc<dyn AuditSink>>,
    /// Users of the machine who are served while authentication is disabled.
    pub local_users: LocalUsers,
    pub counters: AccessCounters,
}

/// Fails if nodes could not sign tokens with the key in this file.
pub fn check_jwt_key(path: &std::path::Path) -> Result<(), TlsError> {
    jwt::JwtKey::read(path).map(drop)
}

impl AccessControl {
    /// Creates the access control of a node. Fails if its key for JWTs cannot be used.
    pub fn new(config: &NodeConfig, audit: Arc<dyn AuditSink>) -> Result<AccessControl, TlsError> {
        let TokenSettings { ttl_seconds, jwt_key } = &config.clients.tokens;
        let key = jwt_key.as_deref().map(jwt::JwtKey::read).transpose()?;
        Ok(AccessControl {
            node: config.node,
            tokens: tokens::Tokens::new(config.cluster, *ttl_seconds, key),
            meters: limits::Meters::new(config.clients.limits.clone()),
            audit_level: config.clients.audit.level,
            audit: Some(audit),
            ..AccessControl::default()
        })
    }
}

/// Simple tokens, no limits and no audit log.
impl Default for AccessControl {
    fn default() -> AccessControl {
        AccessControl {
            node: NodeId(0),
            tokens: tokens::Tokens::new(ClusterId(0), TokenSettings::default().ttl_seconds, None),
            passwords: password::PasswordHasher::default(),
            meters: limits::Meters::default(),
            audit_level: AuditLevel::Off,
            audit: None,
            local_users: LocalUsers::Everyone,
            counters: AccessCounters::default(),
        }
    }
}
