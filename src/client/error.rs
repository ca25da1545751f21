//! Errors of a call. They answer the question that matters to its caller: *may it have taken
//! effect?*
//!
//! A failed write may have been applied. A caller that ignores this loses or duplicates data. The
//! type therefore distinguishes the cases, and only [`ClientError::Unknown`] leaves the outcome
//! open.

use std::fmt;
use std::time::Duration;

use kvraft_config::Address;
use kvraft_types::NodeId;

/// Reason for an endpoint that closed its connection. The released [`EndpointState`] holds only
/// text.
#[doc(hidden)]
pub const CONNECTION_LOST: &str = "the connection was lost";

/// Reason why a call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientError {
    /// The request itself is invalid. It had no effect, and a retry would fail too.
    Invalid(String),
    /// The cluster refused the request, and an immediate retry would not help (for example, because
    /// a disk is full). It had no effect.
    Refused(String),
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

    /// Returns the text of the error without the list of endpoints.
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

/// Circumstances in which a call was given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureDetails {
    pub is_write: bool,
    /// Time spent on all attempts.
    pub waited: Duration,
    /// Result of the last attempt.
    pub last: String,
    /// All endpoints that the client knows.
    pub endpoints: Vec<EndpointStatus>,
}

impl FailureDetails {
    /// Returns the endpoints that did not answer.
    pub fn missing(&self) -> impl Iterator<Item = &EndpointStatus> {
        self.endpoints.iter().filter(|endpoint| endpoint.state != EndpointState::Answering)
    }
}

/// Endpoint as the client sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointStatus {
    pub address: Address,
    /// Node at this endpoint, once it has identified itself.
    pub node: Option<NodeId>,
    pub state: EndpointState,
}

/// Condition of an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndpointState {
    /// Connected, and not known to be silent.
    Answering,
    /// Connected, but a call timed out, and nothing has arrived since.
    Silent,
    /// Not connected, with the last reason. The reason is empty before the first attempt has ended.
    Down(String),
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
            EndpointState::Down(why) if why.is_empty() => f.write_str(" is not connected yet"),
            EndpointState::Down(why) => write!(f, ": {why}"),
        }
    }
}

#[doc(hidden)]
impl ClientError {
    #[deprecated(note = "renamed to `details`")]
    pub fn trouble(&self) -> Option<&FailureDetails> {
        self.details()
    }
}
