//! Refusals that concern users and their rights.

use serde::{Deserialize, Serialize};

use kvraft_config::user_name::MAX_NAME_BYTES;

/// Reason why a request certainly had no effect. The texts are etcd's where it has one, because
/// clients match on them. Nodes exchange the positions of the variants, so the list only grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
pub enum AuthError {
    /// The caller has not logged in, or the request names no user.
    #[error("user name is empty")]
    NoUser,
    #[error("invalid auth token")]
    InvalidToken,
    #[error("authentication failed, invalid user ID or password")]
    LoginFailed,
    #[error("permission denied")]
    PermissionDenied,
    #[error("authentication is not enabled")]
    NotEnabled,
    #[error("root user does not exist")]
    NoRootUser,
    #[error("root user does not have root role")]
    NoRootRole,
    #[error("user name already exists")]
    UserExists,
    #[error("user name not found")]
    UserNotFound,
    #[error("role name is empty")]
    EmptyRoleName,
    #[error("role name already exists")]
    RoleExists,
    #[error("role name not found")]
    RoleNotFound,
    #[error("role is not granted to the user")]
    RoleNotGranted,
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// The change would lock out root, or grants an empty range.
    #[error("invalid auth management")]
    InvalidManagement,
    #[error("a name must have at most {MAX_NAME_BYTES} bytes and no control characters")]
    InvalidName,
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
