//! Refusals that concern users and their rights.

use serde::{Deserialize, Serialize};

use kvraft_config::user_name::MAX_NAME_BYTES;

/// Reason why a request certainly had no effect. The texts are etcd's where it has one, because
/// clients match on them. Nodes exchange the positions of the variants, so the list only grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum AuthError {
    /// The caller has not logged in, or the request names no user.
    #[error("user name is empty")]
    NoUser,
    /// The token has expired, or was never issued.
    #[error("invalid auth token")]
    InvalidToken,
    /// The name or the password is wrong.
    #[error("authentication failed, invalid user ID or password")]
    LoginFailed,
    /// No role of the user allows the request.
    #[error("permission denied")]
    PermissionDenied,
    /// The request needs authentication to be enabled.
    #[error("authentication is not enabled")]
    NotEnabled,
    /// Authentication cannot be enabled without the user root.
    #[error("root user does not exist")]
    NoRootUser,
    /// Authentication cannot be enabled until root has the role root.
    #[error("root user does not have root role")]
    NoRootRole,
    /// A user with this name exists.
    #[error("user name already exists")]
    UserExists,
    /// No user has this name.
    #[error("user name not found")]
    UserNotFound,
    /// The request names no role.
    #[error("role name is empty")]
    EmptyRoleName,
    /// A role with this name exists.
    #[error("role name already exists")]
    RoleExists,
    /// No role has this name.
    #[error("role name not found")]
    RoleNotFound,
    /// The user does not have the role.
    #[error("role is not granted to the user")]
    RoleNotGranted,
    /// The role does not have the permission.
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// The change would lock out root, or grants an empty range.
    #[error("invalid auth management")]
    InvalidManagement,
    /// The name is too long, or has control characters.
    #[error("a name must have at most {MAX_NAME_BYTES} bytes and no control characters")]
    InvalidName,
    /// A limit on users, roles, permissions or tokens is reached.
    #[error("there are too many users, roles, permissions or tokens")]
    TooMany,
}

impl AuthError {
    const ALL: [AuthError; 17] = [
        AuthError::NoUser,
        AuthError::InvalidToken,
        AuthError::LoginFailed,
        AuthError::PermissionDenied,
        AuthError::NotEnabled,
        AuthError::NoRootUser,
        AuthError::NoRootRole,
        AuthError::UserExists,
        AuthError::UserNotFound,
        AuthError::EmptyRoleName,
        AuthError::RoleExists,
        AuthError::RoleNotFound,
        AuthError::RoleNotGranted,
        AuthError::PermissionNotGranted,
        AuthError::InvalidManagement,
        AuthError::InvalidName,
        AuthError::TooMany,
    ];

    /// Decodes the refusal at the end of a server's message. Only its text travels to a client.
    #[doc(hidden)]
    pub fn decode(message: &str) -> Option<AuthError> {
        AuthError::ALL.into_iter().find(|error| message.ends_with(&error.to_string()))
    }

    /// True if the request may succeed after a new login.
    pub fn needs_login(self) -> bool {
        matches!(self, AuthError::NoUser | AuthError::InvalidToken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_text_leads_back_to_its_own_refusal() {
        for original in AuthError::ALL {
            assert_eq!(AuthError::decode(&format!("etcdserver: {original}")), Some(original));
        }
        assert_eq!(AuthError::decode("too busy"), None);
    }
}
