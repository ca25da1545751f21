//! Refusals of requests, as their clients get them.
//!
//! Programs decide by a refusal's [`RefusalKind`]. Its reason is a sentence for people, which may
//! change in any version.

use strum::{EnumString, IntoStaticStr};

use kvraft_kv::auth::AuthError;

/// Refusal of a request, which had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
#[non_exhaustive]
pub struct ControlRefusal {
    pub kind: RefusalKind,
    /// Sentence for people.
    pub why: String,
}

/// Reason for a refusal, as far as programs must know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumString, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
#[non_exhaustive]
pub enum RefusalKind {
    /// The request names a node that the cluster does not have.
    NoSuchNode,
    /// Only a safety check refused the request. The client can override it with `yes`.
    Guarded,
    Other,
    /// Authentication is enabled, and the caller has not logged in.
    NoUser,
    /// The caller's name or password is wrong.
    LoginFailed,
    /// The caller's token has expired, or was never issued.
    InvalidToken,
    /// No role of the caller allows the request.
    PermissionDenied,
}

/// The refusals of access control that a request of an operator can meet.
const DENIALS: [(RefusalKind, AuthError); 4] = [
    (RefusalKind::NoUser, AuthError::NoUser),
    (RefusalKind::LoginFailed, AuthError::LoginFailed),
    (RefusalKind::InvalidToken, AuthError::InvalidToken),
    (RefusalKind::PermissionDenied, AuthError::PermissionDenied),
];

impl RefusalKind {
    /// Returns the word for the field `refusalKind` of a response.
    pub fn name(self) -> &'static str {
        self.into()
    }

    pub(crate) fn auth_error(self) -> Option<AuthError> {
        DENIALS.into_iter().find(|(kind, _)| *kind == self).map(|(_, error)| error)
    }
}

impl ControlRefusal {
    pub fn new(kind: RefusalKind, why: String) -> ControlRefusal {
        ControlRefusal { kind, why }
    }

    /// Decodes the exception with which a node refuses a caller. An exception has only a text, so a
    /// node ends it with etcd's fixed words for the [`AuthError`].
    pub(crate) fn of_exception(why: String) -> ControlRefusal {
        let auth_error = AuthError::decode(&why);
        let denial = DENIALS.into_iter().find(|(_, error)| Some(*error) == auth_error);
        ControlRefusal::new(denial.map_or(RefusalKind::Other, |(kind, _)| kind), why)
    }

    /// True if the client can override the refusal with `yes`.
    pub fn can_override(&self) -> bool {
        self.kind == RefusalKind::Guarded
    }
}

impl From<String> for ControlRefusal {
    fn from(why: String) -> ControlRefusal {
        ControlRefusal::new(RefusalKind::Other, why)
    }
}

#[cfg(test)]
mod tests;
