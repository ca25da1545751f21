//! Users, roles and permissions as in etcd: from the machine's version 6 on.
//!
//! # The problem
//! 1. Node S2 checks that a user may write a key, and forwards the write.
//! 2. An operator revokes the user's role, and is told that this is done.
//! 3. The write enters the log after the revocation.
//!
//! A check before the proposal therefore proves nothing. And a node that lags behind may not even
//! know that authentication is enabled.
//!
//! # The rule
//! Users and roles are replicated state ([`AuthStore`]), and each change is a log entry
//! ([`AuthOperation`]). The node that receives a request establishes only *who* sent it, and puts
//! this [`Caller`] in front of the command ([`Envelope`]). Every replica decides *whether the
//! caller may* when it applies the entry ([`Requirement`]). A read is checked against the state
//! that answers it.
//!
//! An entry without an envelope is anonymous. So a node that forgets the caller, or does not know
//! that it needs one, causes a refusal and never an unchecked write.
//!
//! Each change raises the store's *revision*. A token names the revision at which its password was
//! checked, and is valid until that user's password changes or the user is deleted. Changes of
//! other users do not affect it.
//!
//! # Caveats
//! The state holds only hashes of passwords and tokens. Nodes compute them before they propose an
//! entry, and also decide by their clocks if a token has expired. Replicas trust the callers that
//! other members name.

mod envelope;
mod error;
mod operation;
mod permission;
mod rights;
pub(crate) mod store;
mod tokens;

pub use envelope::{Caller, EntryResult, Envelope, Receipt};
pub use error::AuthError;
pub use kvraft_config::user_name::MAX_NAME_BYTES;
pub use operation::{AuthOperation, PasswordHash, validate_name};
pub use permission::{Permission, PermissionKind, Role};
pub use rights::Requirement;
pub(super) use store::Record;
pub use store::{AuthStore, User};
pub use tokens::{Token, TokenHash};

/// Name of the user that must exist while authentication is enabled, and of the role that may do
/// everything.
pub const ROOT: &str = kvraft_config::ROOT_USER;
