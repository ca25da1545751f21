//! Errors of the control interface, and checked reads of single fields.

use crate::refusal::ControlRefusal;
use kvraft_kv::auth::AuthError;
use kvraft_types::NodeId;

/// Beginning of the error with which a node refuses a caller. Such a request had no effect.
pub const NOT_ALLOWED: &str = "not allowed: ";

/// Error with which a node of a Byzantine cluster answers a client's request for its status. The
/// error has no code, so this text is part of the protocol.
pub const STATUS_PROVES_NOTHING: &str =
    "the status of a node that may lie proves nothing: use its supervisor";

/// Error of a call to a node or a supervisor.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ControlError {
    /// No process listens at the address.
    #[error("cannot reach {who}: {why}")]
    Unreachable { who: String, why: String },
    /// The process accepted the connection but did not respond in time.
    #[error("{who} did not answer within {millis} ms")]
    Timeout { who: String, millis: u128, is_supervisor: bool },
    /// The request was refused and had no effect.
    #[error("{0}")]
    Refused(ControlRefusal),
    /// The request was begun but did not finish in time. The text names what is missing.
    #[error("{0}")]
    Unfinished(String),
    /// The node belongs to a Byzantine cluster, and tells clients no status.
    #[error("{STATUS_PROVES_NOTHING}")]
    MayLie,
    /// The connection broke or the other side failed. The outcome is unknown.
    #[error("lost the connection to {who}: {why}")]
    Broken { who: String, why: String },
    /// The response contains something that this program does not understand.
    #[error("malformed control message: {field}: {why}")]
    Malformed { field: &'static str, why: String },
}

impl ControlError {
    /// True if the error is a timeout of a supervisor that accepted the connection.
    pub fn is_silent_supervisor(&self) -> bool {
        matches!(self, ControlError::Timeout { is_supervisor: true, .. })
    }

    /// Returns the reason of access control, if it has refused the request.
    pub fn auth_error(&self) -> Option<AuthError> {
        match self {
            ControlError::Refused(refusal) => refusal.kind.auth_error(),
            _ => None,
        }
    }

    pub(super) fn malformed(field: &'static str) -> impl Fn(capnp::Error) -> ControlError {
        move |error| ControlError::Malformed { field, why: error.to_string() }
    }
}

pub(crate) type TextField<'a> = capnp::Result<capnp::text::Reader<'a>>;

pub(super) fn text(field: &'static str, reader: TextField<'_>) -> Result<String, ControlError> {
    let to_error = ControlError::malformed(field);
    reader.map_err(&to_error)?.to_string().map_err(|error| to_error(error.into()))
}

/// Returns the error for a variant that only a newer schema has.
pub(super) fn not_in_schema(field: &'static str) -> impl Fn(capnp::NotInSchema) -> ControlError {
    move |error| ControlError::Malformed { field, why: capnp::Error::from(error).to_string() }
}

/// Converts a node id. Zero means that there is none.
pub(super) fn optional_node(id: u64) -> Option<NodeId> {
    Some(NodeId(id)).filter(|id| id.0 != 0)
}
