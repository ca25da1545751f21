//! Pings: the messages with which servers measure each other. They are unrelated to a follower's
//! [probe state](super::progress).
//!
//! Raft's own responses cannot be timed. Requests are repeated, and a response does not say which
//! copy it answers. After a partition, the first response would seem to have taken as long as the
//! partition lasted. So a ping carries the time at which it was sent, and the reply returns it
//! (as TCP's timestamps do, RFC 6298 §3).

use std::time::Duration;

use super::message::Message;
use super::named::Named;
use kvraft_types::Instant;

/// Content of a ping, which its reply repeats. [`Probe`] explains the fields.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ping {
    pub incarnation: u64,
    pub sent: Instant,
}

/// Ping or its answer, for programs that look at a core's messages.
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
    /// Returns the ping that `message` carries, if it is one.
    pub fn of(message: &Message) -> Option<Probe> {
        let (Ping { incarnation, sent }, sync) = match Named::from_peer(message) {
            Named::Ping(ping) => (ping, None),
            Named::PingReply { ping, sync } => (ping, Some(sync)),
            _ => return None,
        };
        Some(Probe { incarnation, sent, sync })
    }
}
