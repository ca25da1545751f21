//! Simplex's messages in `schema/peer.capnp`.
//!
//! They keep the core's own encoding, because the log stores blocks and certificates in it too.

use crate::peer::WireFormat;
use kvraft_core_api::CoreMessage;
use kvraft_schema::CodecError;
use kvraft_schema::peer_capnp::message;
use kvraft_simplex::{Message, Simplex};

/// Bytes for a signature and its signer.
const SIGNATURE_BYTES: usize = 80;

/// Bytes for the statements of a message, besides their signatures.
const STATEMENT_BYTES: usize = 128;

impl WireFormat for Simplex {
    fn payload_size(message: &Message) -> usize {
        let own = match message {
            Message::Requests { requests, .. } => requests.iter().map(|it| it.size()).sum(),
            Message::Snapshot { chunk, .. } => chunk.data.len(),
            other => other.log_bytes(),
        };
        STATEMENT_BYTES + SIGNATURE_BYTES * message.votes().count() + own
    }

    fn write_message(message: &Message, mut to: message::Builder<'_>) {
        to.set_simplex(&message.encode());
    }

    fn is_optional(message: &Message) -> bool {
        matches!(message, Message::WhichView { .. } | Message::InView { .. })
    }

    fn read_message(from: message::WhichReader<'_>) -> Result<Message, CodecError> {
        let message::Which::Simplex(bytes) = from else {
            return Err(CodecError("the message is not one of Simplex's".to_owned()));
        };
        Message::decode(bytes?).ok_or(CodecError("the message is truncated or malformed".into()))
    }
}
