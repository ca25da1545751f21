//! Probes: the messages with which servers measure each other, for their
//! [timeouts](super::timeouts).
//!
//! Raft's own responses cannot be timed. Requests are repeated, and a response does not say which
//! copy it answers. After a partition, the first response would seem to have taken as long as the
//! partition lasted. So a probe carries the time at which it was sent, and the reply returns it
//! (as TCP's timestamps do, RFC 6298 §3).
//!
//! Programs match on all variants of [`Message`], so it cannot get new ones. A probe therefore has
//! the form of a request for the read index in term 0. No server leads that term, so a server that
//! does not know probes ignores it.

use std::time::Duration;

use super::message::{Message, ReadContext};
use super::report::Report;
use kvraft_types::{Instant, LogIndex, Term};

/// Term that marks a probe.
const PROBE_TERM: Term = Term(0);

/// Request to answer at once, or the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Probe {
    /// Identifier of the asking server's current run, in which `sent` has a meaning.
    pub incarnation: u64,
    /// Time of the request, on the clock of the asking server.
    pub sent: Instant,
    /// In an answer: the time that the answering server's disk needs for a write.
    pub sync: Option<Duration>,
}

impl Probe {
    /// Returns the probe that `message` carries, if it is one.
    pub fn of(message: &Message) -> Option<Probe> {
        let (context, sync) = match message {
            _ if Report::of(message).is_some() => return None,
            Message::ReadIndex { term: PROBE_TERM, context } => (context, None),
            Message::ReadIndexReply { term: PROBE_TERM, context, at } => {
                (context, Some(Duration::from_micros(at.0)))
            }
            _ => return None,
        };
        let sent = Instant(Duration::from_micros(context.counter));
        Some(Probe { incarnation: context.incarnation, sent, sync })
    }

    pub(super) fn into_message(self) -> Message {
        let counter = self.sent.0.as_micros() as u64;
        let context = ReadContext { incarnation: self.incarnation, counter };
        match self.sync {
            None => Message::ReadIndex { term: PROBE_TERM, context },
            Some(sync) => {
                let at = LogIndex(sync.as_micros() as u64);
                Message::ReadIndexReply { term: PROBE_TERM, context, at }
            }
        }
    }
}
