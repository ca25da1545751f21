//! Changes of users, roles and tokens.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{AuthError, Permission, Token, TokenHash};
use kvraft_config::user_name;

/// Change of the [`AuthStore`](super::AuthStore). The log holds the positions of the variants and
/// fields, so the list only grows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuthOperation {
    Enable,
    /// Also invalidates all tokens.
    Disable,
    /// Without a password, the user needs a certificate.
    AddUser {
        name: String,
        password: Option<PasswordHash>,
    },
    DeleteUser {
        name: String,
    },
    /// As in etcd, a user without a password does not get one.
    ChangePassword {
        name: String,
        password: PasswordHash,
    },
    GrantRole {
        user: String,
        role: String,
    },
    RevokeRole {
        user: String,
        role: String,
    },
    AddRole {
        name: String,
    },
    /// Also takes the role from all users.
    DeleteRole {
        name: String,
    },
    /// Replaces a permission with the same key and range end.
    GrantPermission {
        role: String,
        permission: Permission,
    },
    RevokePermission {
        role: String,
        key: Bytes,
        range_end: Bytes,
    },
    /// Adds a token or extends its life, and drops some that had expired at the Unix time `now`.
    /// Only the cluster itself proposes it.
    PutToken {
        hash: TokenHash,
        token: Token,
        now: u64,
    },
}

/// Argon2id hash of a password, with its parameters. If `memory_kib` is zero, it is a bcrypt hash
/// from etcd, and `passes` is its cost.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PasswordHash {
    pub memory_kib: u32,
    pub passes: u32,
    pub salt: [u8; 16],
    pub hash: [u8; 32],
}

/// Omits the hash, with which a reader of a log could test guesses.
impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PasswordHash").finish_non_exhaustive()
    }
}

impl AuthOperation {
    /// Checks what does not depend on the state.
    pub fn validate(&self) -> Result<(), AuthError> {
        match self {
            AuthOperation::AddUser { name, .. } if name.is_empty() => Err(AuthError::NoUser),
            AuthOperation::AddRole { name } if name.is_empty() => Err(AuthError::EmptyRoleName),
            AuthOperation::AddUser { name, .. } | AuthOperation::AddRole { name } => {
                validate_name(name)
            }
            AuthOperation::GrantPermission { permission, .. } if permission.is_empty() => {
                Err(AuthError::InvalidManagement)
            }
            _ => Ok(()),
        }
    }
}

/// Refuses names that could forge or flood the lines of a log or a terminal.
pub fn validate_name(name: &str) -> Result<(), AuthError> {
    if user_name::is_valid(name) { Ok(()) } else { Err(AuthError::InvalidName) }
}
