//! The caller's identity in a log entry, and the receipt for such an entry.
//!
//! ```text
//! entry      marker · caller · 0 · the client's command, byte for byte
//!            marker · caller · 1 · AuthOperation
//! response   marker · index · error, if any · the encoded outcome, if any
//! ```
//!
//! The fields are in postcard's format. No Cap'n Proto message begins with the marker, so an entry
//! without a caller costs only a comparison. Envelopes and receipts stay inside the cluster: a node
//! refuses an envelope from a client, and removes the receipt before it answers.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{AuthError, AuthOperation};
use crate::{DecodeError, Outcome};
use kvraft_types::LogIndex;

/// In Cap'n Proto, these bytes would announce 2³² segments.
const MARKER: &[u8] = &[0xff; 4];

/// Sender of a request, as established by the node that received it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Caller {
    #[default]
    Anonymous,
    /// The cluster itself, which may do everything.
    System,
    /// User with a token, whose password was checked at this revision of the store.
    Token { user: String, revision: u64 },
    /// User named by a verified certificate.
    Certificate { user: String },
}

impl Caller {
    pub fn user(&self) -> Option<&str> {
        match self {
            Caller::Token { user, .. } | Caller::Certificate { user } => Some(user),
            Caller::Anonymous | Caller::System => None,
        }
    }

    /// Returns the log entry in which this caller sends an encoded command.
    pub fn wrap(&self, command: &[u8]) -> Bytes {
        encode(&(self, None::<AuthOperation>), command)
    }

    /// Returns the log entry in which this caller changes users, roles or tokens.
    pub fn wrap_operation(&self, operation: &AuthOperation) -> Bytes {
        encode(&(self, Some(operation)), &[])
    }
}

/// Content of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope<'a> {
    pub caller: Caller,
    pub operation: Option<AuthOperation>,
    /// Encoded [`Command`](crate::Command); ignored if there is an operation.
    pub command: &'a [u8],
}

impl<'a> Envelope<'a> {
    /// True if the bytes claim to be an envelope.
    pub fn is_present(entry: &[u8]) -> bool {
        entry.starts_with(MARKER)
    }

    /// Returns the envelope that a plain command implies.
    pub fn anonymous(command: &'a [u8]) -> Envelope<'a> {
        Envelope { caller: Caller::Anonymous, operation: None, command }
    }

    /// Decodes an entry. A malformed envelope is passed on as a command, which cannot be decoded.
    pub fn open(entry: &'a [u8]) -> Envelope<'a> {
        match decode(entry) {
            Some(((caller, operation), command)) => Envelope { caller, operation, command },
            None => Envelope::anonymous(entry),
        }
    }
}

/// Result of applying a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryResult {
    /// The caller was allowed to send the command, which had this outcome.
    Command(Outcome),
    /// The [`AuthOperation`] was performed.
    AuthChanged,
    Refused(AuthError),
}

impl EntryResult {
    pub fn outcome(&self) -> Option<&Outcome> {
        match self {
            EntryResult::Command(outcome) => Some(outcome),
            EntryResult::AuthChanged | EntryResult::Refused(_) => None,
        }
    }

    /// Encodes the response to the entry at `index`. A plain command that was allowed gets a plain
    /// outcome.
    pub fn encode(&self, index: LogIndex, had_envelope: bool) -> Bytes {
        match self {
            EntryResult::Command(outcome) if !had_envelope => outcome.encode(),
            EntryResult::Command(outcome) => encode(&(index, None::<AuthError>), &outcome.encode()),
            EntryResult::AuthChanged => encode(&(index, None::<AuthError>), &[]),
            EntryResult::Refused(error) => encode(&(index, Some(error)), &[]),
        }
    }
}

/// Decoded response to a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// Index of the entry; unknown for a plain command that was allowed.
    pub index: Option<LogIndex>,
    /// Encoded [`Outcome`], which is empty for an [`AuthOperation`].
    pub outcome: Result<Bytes, AuthError>,
}

impl Receipt {
    /// Decodes the bytes of [`EntryResult::encode`].
    pub fn decode(response: Bytes) -> Result<Receipt, DecodeError> {
        if !response.starts_with(MARKER) {
            return Ok(Receipt { index: None, outcome: Ok(response) });
        }
        let ((index, error), rest): ((LogIndex, Option<AuthError>), _) =
            decode(&response).ok_or(DecodeError::UnknownKind { what: "receipt" })?;
        let outcome = error.map_or_else(|| Ok(response.slice_ref(rest)), Err);
        Ok(Receipt { index: Some(index), outcome })
    }
}

fn encode(header: &impl Serialize, rest: &[u8]) -> Bytes {
    const USUAL_HEADER_BYTES: usize = 48;
    let mut bytes = Vec::with_capacity(USUAL_HEADER_BYTES + rest.len());
    bytes.extend_from_slice(MARKER);
    let mut bytes = postcard::to_extend(header, bytes).expect("a header has only sized fields");
    bytes.extend_from_slice(rest);
    bytes.into()
}

fn decode<H: DeserializeOwned>(bytes: &[u8]) -> Option<(H, &[u8])> {
    postcard::take_from_bytes(bytes.strip_prefix(MARKER)?).ok()
}
