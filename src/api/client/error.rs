//! Errors of a call. They answer the question that matters to its caller: *may it have taken
//! effect?*
//!
//! A failed write may have been applied. A caller that ignores this loses or duplicates data. The
//! type therefore distinguishes the cases, and only [`ClientError::Unknown`] leaves the outcome
//! open.

use std::fmt;
use std::time::Duration;

use kvraft_config::Address;
use kvraft_kv::Refusal;
use kvraft_kv::auth::AuthError;
use kvraft_types::NodeId;

/// Reason why a call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientError {
    /// The request itself is invalid. It had no effect, and a retry would fail too.
    Invalid(String),
    /// The cluster refused the request, and an immediate retry would not help (for example, because
    /// a disk is full). It had no effect.
    Refused(Cause),
    /// No leader accepted the request in time, because too few nodes answer. It had no effect.
    NoQuorum(Box<FailureDetails>),
    /// There was no time left to get the request accepted. It had no effect.
    NotProposed(Box<FailureDetails>),
    /// The write was sent, but its result did not arrive. It may or may not take effect, now or
    /// later.
    Unknown(Box<FailureDetails>),
}

impl std::error::Error for ClientError {}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.brief())?;
        let Some(details) = self.details() else { return Ok(()) };
        let missing: Vec<String> = details.missing().map(ToString::to_string).collect();
        if !missing.is_empty() {
            let all = details.endpoints.len();
            write!(f, " ({} of {all} endpoints missing: {})", missing.len(), missing.join("; "))?;
        }
        Ok(())
    }
}

impl ClientError {
    /// True if the request certainly had no effect and never will.
    pub fn is_without_effect(&self) -> bool {
        !matches!(self, ClientError::Unknown(_))
    }

    /// Returns the state machine's reason, if it has refused the request.
    pub fn refusal(&self) -> Option<Refusal> {
        match self {
            ClientError::Refused(Cause { kind: CauseKind::Store(refusal), .. }) => Some(*refusal),
            _ => None,
        }
    }

    /// Returns the reason of access control, if it has refused the request.
    pub fn auth_error(&self) -> Option<AuthError> {
        match self {
            ClientError::Refused(Cause { kind: CauseKind::Auth(error), .. }) => Some(*error),
            _ => None,
        }
    }

    /// Returns the text of the error without the list of endpoints.
    #[doc(hidden)]
    pub fn brief(&self) -> String {
        let (what, details) = match self {
            ClientError::Invalid(why) => return why.clone(),
            ClientError::Refused(why) => return format!("refused, with no effect: {why}"),
            ClientError::NoQuorum(details) => ("no quorum", details),
            ClientError::NotProposed(details) => ("timed out", details),
            ClientError::Unknown(details) => ("outcome unknown", details),
        };
        let effect = match (self.is_without_effect(), details.is_write) {
            (false, _) => "the write may or may not take effect",
            (true, true) => "the write was never proposed and has no effect",
            (true, false) => "the read was not answered",
        };
        format!("{what}, {effect}: after {:.1} s: {}", details.waited.as_secs_f64(), details.last)
    }

    /// Returns the state of the endpoints when the call was given up, if they were the reason.
    pub fn details(&self) -> Option<&FailureDetails> {
        match self {
            ClientError::NoQuorum(details)
            | ClientError::NotProposed(details)
            | ClientError::Unknown(details) => Some(details),
            ClientError::Invalid(_) | ClientError::Refused(_) => None,
        }
    }
}

/// Reason why a request was refused, or why an attempt or a connection has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cause {
    /// The reason for programs.
    pub kind: CauseKind,
    /// The reason for people.
    pub message: String,
}

/// Kind of a [`Cause`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CauseKind {
    /// The state machine has refused the request, or would refuse it.
    Store(Refusal),
    /// The caller has not logged in, or lacks a right.
    Auth(AuthError),
    /// The other side has closed the connection.
    ConnectionLost,
    /// One side of the connection did not accept the other's certificate.
    Certificate,
    /// A reason that has no kind of its own.
    Other,
}

impl Cause {
    /// Creates a cause, for example to test how a program handles it.
    pub fn new(kind: CauseKind, message: impl Into<String>) -> Cause {
        Cause { kind, message: message.into() }
    }

    pub(crate) fn connection_lost() -> Cause {
        Cause::new(CauseKind::ConnectionLost, "the connection was lost")
    }
}

impl From<Refusal> for Cause {
    fn from(refusal: Refusal) -> Cause {
        Cause::new(CauseKind::Store(refusal), refusal.to_string())
    }
}

impl From<String> for Cause {
    fn from(message: String) -> Cause {
        Cause::new(CauseKind::Other, message)
    }
}

impl From<&str> for Cause {
    fn from(message: &str) -> Cause {
        Cause::new(CauseKind::Other, message)
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Circumstances in which a call was given up.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailureDetails {
    /// False for a read.
    pub is_write: bool,
    /// Time spent on all attempts.
    pub waited: Duration,
    /// Result of the last attempt.
    pub last: Cause,
    /// All endpoints that the client knows.
    pub endpoints: Vec<EndpointStatus>,
}

impl FailureDetails {
    /// Creates the details of a call that names no endpoints.
    pub fn new(is_write: bool, waited: Duration, last: Cause) -> FailureDetails {
        FailureDetails { is_write, waited, last, endpoints: Vec::new() }
    }

    /// Returns the endpoints that did not answer.
    pub fn missing(&self) -> impl Iterator<Item = &EndpointStatus> {
        self.endpoints.iter().filter(|endpoint| endpoint.state != EndpointState::Answering)
    }
}

/// Endpoint as the client sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EndpointStatus {
    /// Address that was tried last.
    pub address: Address,
    /// Node at this endpoint, once it has identified itself.
    pub node: Option<NodeId>,
    /// Whether it answers, and if not, why.
    pub state: EndpointState,
}

/// Condition of an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EndpointState {
    /// Connected, and not known to be silent.
    Answering,
    /// Connected, but a call timed out, and nothing has arrived since.
    Silent,
    /// Not connected yet, because the first attempt has not ended.
    Connecting,
    /// Not connected, with the last reason.
    Down(Cause),
}

impl fmt::Display for EndpointStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            Some(node) => write!(f, "node {node} at {}", self.address)?,
            None => write!(f, "{}", self.address)?,
        }
        match &self.state {
            EndpointState::Answering => f.write_str(" answers"),
            EndpointState::Silent => f.write_str(" does not answer"),
            EndpointState::Connecting => f.write_str(" is not connected yet"),
            EndpointState::Down(why) => write!(f, ": {why}"),
        }
    }
}
