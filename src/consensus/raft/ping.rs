//! Pings: the messages with which servers measure each other. They are unrelated to a follower's
//! [probe state](super::progress).
//!
//! Raft's own responses cannot be timed. Requests are repeated, and a response does not say which
//! copy it answers. After a partition, the first response would seem to have taken as long as the
//! partition lasted. So a ping carries the time at which it was sent, and the reply returns it
//! (as TCP's timestamps do, RFC 6298 §3).

use serde::{Deserialize, Serialize};

use kvraft_types::Instant;

/// Content of a ping, which its reply repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ping {
    /// Identifier of the asking server's current run, in which `sent` has a meaning.
    pub incarnation: u64,
    /// Time of the request, on the clock of the asking server.
    pub sent: Instant,
}
