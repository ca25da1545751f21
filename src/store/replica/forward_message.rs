//! Names for the messages about forwards, and their encoding as a [`PeerMessage`].
//!
//! `PeerMessage` is released and exhaustive, so questions travel in the variants of forwards. A
//! question is an empty write, whose request ID is the forward's with the highest bit set. An older
//! leader takes it for a request of its own. It answers "unknown" if it has restarted, and
//! otherwise with a refusal under the question's ID.

use std::time::Duration;

use bytes::Bytes;

use crate::PeerMessage;
use kvraft_protocol::{Request, Response};
use kvraft_types::{LogIndex, RequestId, Term, TraceContext};

/// Bit that distinguishes the request ID of a question from that of its forward.
const QUESTION_BIT: u64 = 1 << 63;

/// Message about a request that a follower has forwarded. `id` is the follower's ID of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForwardMessage {
    /// Request for the leader of `term`. It is sent once under each ID.
    Forward {
        id: RequestId,
        term: Term,
        request: Request,
        timeout: Duration,
        trace: Option<TraceContext>,
    },
    /// Question to the leader of `term` about a forward whose response is late.
    Question { id: RequestId, term: Term },
    /// Outcome of a forward. `applied` is the sender's term and the last index that it had applied.
    Reply { id: RequestId, response: Response, applied: Option<(Term, LogIndex)> },
    /// Answer of a node that cannot tell the outcome: it has restarted, or knows no questions.
    QuestionReply { id: RequestId, response: Response, applied: Option<(Term, LogIndex)> },
}

impl ForwardMessage {
    /// Returns `None` for a message that does not concern a forward.
    pub fn decode<M>(message: PeerMessage<M>) -> Option<ForwardMessage> {
        let subject = |question: RequestId| RequestId(question.0 & !QUESTION_BIT);
        Some(match message {
            PeerMessage::Relay { ticket, term, .. } if is_question(&message) => {
                ForwardMessage::Question { id: subject(ticket), term }
            }
            PeerMessage::Relay { ticket, term, request, timeout, trace } => {
                ForwardMessage::Forward { id: ticket, term, request, timeout, trace }
            }
            PeerMessage::RelayReply { ticket, response, applied } if ticket == subject(ticket) => {
                ForwardMessage::Reply { id: ticket, response, applied }
            }
            PeerMessage::RelayReply { ticket, response, applied } => {
                ForwardMessage::QuestionReply { id: subject(ticket), response, applied }
            }
            _ => return None,
        })
    }

    pub(crate) fn encode<M>(self) -> PeerMessage<M> {
        let question = |id: RequestId| RequestId(id.0 | QUESTION_BIT);
        match self {
            ForwardMessage::Forward { id, term, request, timeout, trace } => {
                PeerMessage::Relay { ticket: id, term, request, timeout, trace }
            }
            ForwardMessage::Question { id, term } => PeerMessage::Relay {
                ticket: question(id),
                term,
                request: Request::Write { command: Bytes::new() },
                timeout: Duration::ZERO,
                trace: None,
            },
            ForwardMessage::Reply { id, response, applied } => {
                PeerMessage::RelayReply { ticket: id, response, applied }
            }
            ForwardMessage::QuestionReply { id, response, applied } => {
                PeerMessage::RelayReply { ticket: question(id), response, applied }
            }
        }
    }
}

pub(crate) fn is_question<M>(message: &PeerMessage<M>) -> bool {
    let PeerMessage::Relay { request: Request::Write { command }, .. } = message else {
        return false;
    };
    command.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_survives_in_a_released_message() {
        let (id, term) = (RequestId(7), Term(3));
        let request = Request::Write { command: "put".into() };
        let response = Response::Unknown("restarted".into());
        for message in [
            ForwardMessage::Forward { id, term, request, timeout: Duration::MAX, trace: None },
            ForwardMessage::Question { id, term },
            ForwardMessage::Reply { id, response: response.clone(), applied: None },
            ForwardMessage::QuestionReply { id, response, applied: Some((term, LogIndex(9))) },
        ] {
            assert_eq!(ForwardMessage::decode(message.clone().encode::<()>()), Some(message));
        }
    }
}
