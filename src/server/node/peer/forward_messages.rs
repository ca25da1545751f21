//! The messages about forwards in `schema/peer.capnp`, which calls a forward a relay.
//!
//! A question about a forward travels as the forward of an empty write, and its answer as a
//! response. Their ticket is that of the forward, with the highest bit set.

use std::time::Duration;

use bytes::Bytes;

use crate::peer::{index, term};
use kvraft_kv::protocol::{Request, Response};
use kvraft_replica::PeerMessage;
use kvraft_rpc::client_messages::{self, ReceivedRequest};
use kvraft_schema::CodecError;
use kvraft_schema::peer_capnp::{relay, relay_reply};
use kvraft_types::{LogIndex, RequestId, Term};

/// Bit that distinguishes the ticket of a question from that of its forward.
const QUESTION_BIT: u64 = 1 << 63;

pub fn write_question(ticket: RequestId, term: Term, mut to: relay::Builder<'_>) {
    to.set_ticket(ticket.0 | QUESTION_BIT);
    to.set_term(term.0);
    let request = Request::Write { command: Bytes::new() };
    client_messages::write_request(&request, Duration::ZERO, None, to.init_request());
}

/// Reads a forward, or a question about one.
pub fn read_request<M>(from: relay::Reader<'_>) -> Result<PeerMessage<M>, CodecError> {
    let ReceivedRequest { request, timeout, trace } =
        client_messages::read_request(from.get_request()?)?;
    let ticket = RequestId(from.get_ticket() & !QUESTION_BIT);
    let term = term(from.get_term())?;
    if matches!(&request, Request::Write { command } if command.is_empty()) {
        return Ok(PeerMessage::ForwardQuestion { ticket, term });
    }
    Ok(PeerMessage::Forward { ticket, term, request, timeout, trace })
}

pub fn write_reply(
    ticket: RequestId,
    response: &Response,
    applied: Option<(Term, LogIndex)>,
    mut to: relay_reply::Builder<'_>,
) {
    to.set_ticket(ticket.0);
    if let Some((term, index)) = applied {
        to.set_term(term.0);
        to.set_applied(index.0);
    }
    client_messages::write_response(response, to.init_response());
}

pub fn write_unknown(
    ticket: RequestId,
    why: &str,
    applied: Option<(Term, LogIndex)>,
    to: relay_reply::Builder<'_>,
) {
    let response = Response::Unknown(why.to_owned());
    write_reply(RequestId(ticket.0 | QUESTION_BIT), &response, applied, to);
}

/// Reads the response to a forward, or the answer to a question.
pub fn read_reply<M>(from: relay_reply::Reader<'_>) -> Result<PeerMessage<M>, CodecError> {
    let response = client_messages::read_response(from.get_response()?)?;
    let applied = (term(from.get_term())?, index(from.get_applied())?);
    let applied = Some(applied).filter(|(term, _)| *term > Term(0));
    let ticket = RequestId(from.get_ticket() & !QUESTION_BIT);
    if from.get_ticket() & QUESTION_BIT == 0 {
        return Ok(PeerMessage::ForwardReply { ticket, response, applied });
    }
    let why = match response {
        Response::Unknown(why) => why,
        // A refusal of the question says nothing about the forward, which may still take effect.
        _ => "the leader cannot tell the outcome of the forwarded write".to_owned(),
    };
    Ok(PeerMessage::ForwardUnknown { ticket, why, applied })
}
