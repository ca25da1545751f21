//! Refusals that arrive as text.
//!
//! The released errors of the clients hold a refusal only as its sentence. This module turns it
//! back into the type that made it, so that no caller compares sentences.

use crate::auth::AuthError;
use crate::command::Refusal;

const AUTH_ERRORS: [AuthError; 17] = [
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

/// Returns the refusal of the state machine that `text` contains. A node may add figures to it.
pub fn refusal(text: &str) -> Option<Refusal> {
    Refusal::NUMBERED.into_iter().find(|refusal| text.contains(&refusal.to_string()))
}

/// Returns the refusal of access control with which `text` ends.
pub fn auth_error(text: &str) -> Option<AuthError> {
    AUTH_ERRORS.into_iter().find(|error| text.ends_with(&error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sentence_leads_back_to_its_own_refusal() {
        for original in Refusal::NUMBERED {
            assert_eq!(refusal(&original.to_string()), Some(original));
        }
        let full = format!("{}: 5 bytes are stored, and the quota is 4", Refusal::NoSpace);
        assert_eq!(refusal(&full), Some(Refusal::NoSpace));
        for original in AUTH_ERRORS {
            assert_eq!(auth_error(&format!("etcdserver: {original}")), Some(original));
        }
        assert_eq!((refusal("too busy"), auth_error("too busy")), (None, None));
    }
}
