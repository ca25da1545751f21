//! Errors of a call: the server's code and text, and the answer to the question that matters to a
//! caller: *may it have taken effect?*
//!
//! # What can go wrong
//! gRPC uses the same code for a request that no server accepted and for one that was in flight
//! when the connection broke. etcd adds texts of its own, some from before a proposal and some from
//! after it. Only texts that certainly precede the proposal count as proof. All others leave the
//! outcome of a write unknown.

use std::error::Error as _;
use std::fmt;
use std::time::Duration;

use tonic::{Code, Status, TimeoutExpired};

use kvraft_kv::protocol::etcd::ANOTHER_CLUSTER;

/// Reason why a call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// Whether the request may have taken effect.
    pub kind: Kind,
    /// Endpoint of the last attempt, as `host:port`.
    pub endpoint: String,
    /// Code from the server, or `Unavailable` if none was reached.
    pub code: Code,
    /// Text from the server, or a text of this client if the server sent none.
    pub text: String,
    /// Time spent on all attempts.
    pub waited: Duration,
    pub(super) found_no_server: bool,
}

/// Reason why [`Client::connect`](super::Client::connect) failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// An endpoint is malformed, or there are none or too many.
    #[error("{0}")]
    InvalidEndpoints(String),
    /// No endpoint answered in time.
    #[error(transparent)]
    Unavailable(#[from] Error),
}

/// Conclusion for the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The server refused the request. It had no effect, and a retry would be refused again.
    Refused,
    /// No server accepted the write, or answered the read, in time. It had no effect.
    Unavailable,
    /// The write was sent, but its result did not arrive. It may or may not take effect, now or
    /// later. It was not sent again.
    Unknown,
}

impl Error {
    /// True if the request certainly had no effect and never will.
    pub fn is_without_effect(&self) -> bool {
        self.kind != Kind::Unknown
    }

    /// True if no server of the cluster listened at the endpoint of the last attempt.
    pub fn is_unreachable(&self) -> bool {
        self.kind == Kind::Unavailable && self.found_no_server
    }
}

impl std::error::Error for Error {}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Error { endpoint, text, .. } = self;
        let what = match self.kind {
            Kind::Refused => return write!(f, "{endpoint} refused: {text}"),
            Kind::Unavailable => "the request failed and had no effect",
            Kind::Unknown => "outcome unknown, the write may or may not take effect",
        };
        write!(f, "{what}: after {:.1} s: {endpoint}: {text}", self.waited.as_secs_f64())
    }
}

/// Result of an attempt that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AttemptFailure {
    /// The request was certainly not applied, and can be repeated.
    NotApplied,
    /// The request may have been applied.
    InDoubt,
    /// The request was refused.
    Refused,
}

/// Errors that etcd returns before it proposes anything. All of them may be temporary.
///
/// The first five come from checks before the request is handled. Raft drops a proposal (the sixth)
/// while there is no leader, during a transfer of leadership, and when too much is uncommitted. It
/// reports this only for proposals that it has not appended. The others concern a change of
/// members, the leases of a leader that is behind or deposed, and a downgrade. Only kvraft sends
/// the last.
const PRE_PROPOSAL_ERRORS: [&str; 10] = [
    "etcdserver: no leader",
    "etcdserver: not capable",
    "etcdserver: too many requests",
    "etcdserver: rpc not supported for learner",
    "etcdserver: request timed out, waiting for the applied index took too long",
    "raft proposal dropped",
    "etcdserver: unhealthy cluster",
    "not a primary lessor",
    "etcdserver: cluster version not found during downgrade",
    "etcdserver: too many requests, retry later",
];

/// Beginnings of the texts with code UNKNOWN that leave the outcome open: the time ran out, or the
/// server stopped, after the request was passed to Raft. Other errors with this code are refusals.
/// The services for locks and elections use this code for every error.
const IN_DOUBT_ERRORS: [&str; 8] = [
    "context deadline exceeded",
    "context canceled",
    "etcdserver: request timed out",
    "etcdserver: request cancelled",
    "etcdserver: leader changed",
    "etcdserver: server stopped",
    "raft: stopped",
    "etcdserver: keys deleted, but",
];

/// Returns the result of an attempt that ended with this status.
pub(super) fn classify(status: &Status) -> AttemptFailure {
    let text = status.message();
    if found_no_server(status) || PRE_PROPOSAL_ERRORS.contains(&text) {
        return AttemptFailure::NotApplied;
    }
    match status.code() {
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Internal => {
            AttemptFailure::InDoubt
        }
        // Created by the library for a broken connection. The status of a server has no source.
        Code::Unknown if status.source().is_some() => AttemptFailure::InDoubt,
        Code::Unknown if IN_DOUBT_ERRORS.iter().any(|it| status.message().starts_with(it)) => {
            AttemptFailure::InDoubt
        }
        _ => AttemptFailure::Refused,
    }
}

/// True if no server of the cluster listened.
pub(super) fn found_no_server(status: &Status) -> bool {
    never_connected(status) || status.message() == ANOTHER_CLUSTER
}

fn never_connected(status: &Status) -> bool {
    causes(status).any(|cause| cause.is::<tonic::ConnectError>())
}

/// True if the library's own timeout ended the call. It then uses the code CANCELLED.
pub(super) fn is_client_timeout(status: &Status) -> bool {
    causes(status).any(|cause| cause.is::<TimeoutExpired>())
}

type Cause<'a> = &'a (dyn std::error::Error + 'static);

fn causes(status: &Status) -> impl Iterator<Item = Cause<'_>> {
    std::iter::successors(status.source(), |cause| (**cause).source())
}

/// Describes a status: with the server's text, or with the innermost cause of a failed connection.
pub(super) fn describe(status: &Status) -> String {
    match causes(status).last() {
        Some(_) if is_client_timeout(status) => "the server did not answer in time".to_owned(),
        Some(innermost) if never_connected(status) => format!("cannot connect: {innermost}"),
        Some(innermost) => format!("the connection was lost: {innermost}"),
        None if status.message().is_empty() => format!("{:?} (no message)", status.code()),
        None => status.message().to_owned(),
    }
}

pub(super) const INVALID_TOKEN: &str = "invalid auth token";

/// True if a request that failed with this text may succeed after a new login.
pub(super) fn needs_login(text: &str) -> bool {
    let reasons = [INVALID_TOKEN, "user name is empty", "revision of auth store is old"];
    text.strip_prefix("etcdserver: ").is_some_and(|reason| reasons.contains(&reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_before_the_proposal_are_safe_to_retry() {
        use Code::*;
        for (code, text, expected) in [
            (Unavailable, "etcdserver: no leader", AttemptFailure::NotApplied),
            (Unknown, "etcdserver: too many requests", AttemptFailure::NotApplied),
            (ResourceExhausted, "etcdserver: too many requests", AttemptFailure::NotApplied),
            (Unknown, "raft proposal dropped", AttemptFailure::NotApplied),
            (Unknown, "not a primary lessor", AttemptFailure::NotApplied),
            (Unavailable, "etcdserver: unhealthy cluster", AttemptFailure::NotApplied),
            (
                Unavailable,
                "etcdserver: request timed out, waiting for the applied index took too long",
                AttemptFailure::NotApplied,
            ),
            (Unknown, "raft: stopped", AttemptFailure::InDoubt),
            (Unknown, "etcdserver: request cancelled", AttemptFailure::InDoubt),
            (Unavailable, "etcdserver: request timed out", AttemptFailure::InDoubt),
            (Unavailable, "etcdserver: server stopped", AttemptFailure::InDoubt),
            (Unavailable, "etcdserver: leader changed", AttemptFailure::InDoubt),
            (DeadlineExceeded, "context deadline exceeded", AttemptFailure::InDoubt),
            (Unknown, "context deadline exceeded", AttemptFailure::InDoubt),
            (
                Unknown,
                "etcdserver: request timed out, possibly due to connection lost",
                AttemptFailure::InDoubt,
            ),
            (Unknown, "etcdserver: leader changed", AttemptFailure::InDoubt),
            (Unknown, "etcdserver: requested lease not found", AttemptFailure::Refused),
            (NotFound, "etcdserver: requested lease not found", AttemptFailure::Refused),
            (
                ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
                AttemptFailure::Refused,
            ),
        ] {
            assert_eq!(classify(&Status::new(code, text)), expected, "{code:?} {text}");
        }
    }

    #[test]
    fn an_error_names_the_endpoint_and_the_possible_effect() {
        let error = |kind| Error {
            kind,
            endpoint: "127.0.0.1:2379".to_owned(),
            code: Code::Unavailable,
            text: "etcdserver: request timed out".to_owned(),
            waited: Duration::from_millis(7_000),
            found_no_server: false,
        };
        let unknown = error(Kind::Unknown).to_string();
        assert!(unknown.starts_with("outcome unknown"), "{unknown}");
        assert!(unknown.ends_with("7.0 s: 127.0.0.1:2379: etcdserver: request timed out"));
        assert!(!error(Kind::Unknown).is_without_effect());
        assert!(error(Kind::Unavailable).is_without_effect());
    }
}
