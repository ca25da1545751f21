//! Reasons for which a server of etcd's API refuses a request.
//!
//! gRPC's codes are too coarse, so only the text of an error tells its reason. These texts are
//! etcd's, and kvraft's nodes send the same. Callers match a [`Reason`], and never a text.

use crate::Error;
use kvraft_kv::auth::AuthError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Reason {
    Compacted,
    FutureRevision,
    NoSpace,
    KeyNotFound,
    LeaseExists,
    LeaseNotFound,
    /// The lease of a lock ended while its owner waited.
    SessionExpired,
    /// The key of an election's leader is gone.
    NotElected,
    /// An election has no leader.
    NoCandidate,
    /// The server is older than etcd 3.7.
    NoRangeStream,
    NoLeader,
    TooManyRequests,
    /// The cluster's version lacks the feature.
    NotCapable,
    /// The member is a learner, and does not serve the request.
    Learner,
    /// The learner cannot be promoted yet.
    LearnerBehind,
    Auth(AuthError),
}

/// The ends of the texts.
const ENDINGS: [(&str, Reason); 15] = [
    ("has been compacted", Reason::Compacted),
    ("future revision", Reason::FutureRevision),
    ("database space exceeded", Reason::NoSpace),
    ("etcdserver: key not found", Reason::KeyNotFound),
    ("lease already exists", Reason::LeaseExists),
    ("requested lease not found", Reason::LeaseNotFound),
    ("session is expired", Reason::SessionExpired),
    ("election: not leader", Reason::NotElected),
    ("election: no leader", Reason::NoCandidate),
    ("unknown method RangeStream for service etcdserverpb.KV", Reason::NoRangeStream),
    ("etcdserver: no leader", Reason::NoLeader),
    ("etcdserver: too many requests", Reason::TooManyRequests),
    ("etcdserver: not capable", Reason::NotCapable),
    ("rpc not supported for learner", Reason::Learner),
    ("in sync with leader", Reason::LearnerBehind),
];

impl Reason {
    /// Returns `None` for an error that callers need not tell apart.
    pub fn of(error: &Error) -> Option<Reason> {
        Reason::of_text(&error.text)
    }

    /// Same as [`Reason::of`], for an error of which only the message is left, as in a history.
    pub fn of_text(text: &str) -> Option<Reason> {
        let known = ENDINGS.into_iter().find(|(ending, _)| text.ends_with(ending));
        known.map(|(_, reason)| reason).or_else(|| AuthError::decode(text).map(Reason::Auth))
    }

    /// True if the server gave this reason for `error`.
    pub fn caused(self, error: &Error) -> bool {
        Reason::of(error) == Some(self)
    }
}

impl Error {
    /// Returns the reason of access control, if it has refused the request.
    pub fn auth_error(&self) -> Option<AuthError> {
        AuthError::decode(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_errors_of_etcd_have_their_reasons() {
        for (text, reason) in [
            ("etcdserver: mvcc: required revision has been compacted", Reason::Compacted),
            ("etcdserver: mvcc: required revision is a future revision", Reason::FutureRevision),
            ("etcdserver: mvcc: database space exceeded", Reason::NoSpace),
            ("etcdserver: requested lease not found", Reason::LeaseNotFound),
            ("mutex: session is expired", Reason::SessionExpired),
            ("etcdserver: no leader", Reason::NoLeader),
            ("etcdserver: not capable", Reason::NotCapable),
            ("etcdserver: rpc not supported for learner", Reason::Learner),
            (
                "etcdserver: can only promote a learner member which is in sync with leader",
                Reason::LearnerBehind,
            ),
            ("etcdserver: user name is empty", Reason::Auth(AuthError::NoUser)),
            ("etcdserver: user name not found", Reason::Auth(AuthError::UserNotFound)),
            ("etcdserver: permission denied", Reason::Auth(AuthError::PermissionDenied)),
            ("etcdserver: authentication is not enabled", Reason::Auth(AuthError::NotEnabled)),
        ] {
            assert_eq!(Reason::of_text(text), Some(reason), "{text}");
        }
        assert_eq!(Reason::of_text("etcdserver: request timed out"), None);
    }
}
