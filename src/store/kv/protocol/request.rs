//! Requests of clients to a replica, and the responses.

use bytes::Bytes;

use crate::protocol::{MemberRequest, MemberResult};
use kvraft_types::{LeaseId, NodeId};

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    /// An encoded [`Command`](crate::Command); it goes into the log byte for byte.
    Write { command: Bytes },
    /// An encoded [`Query`](crate::Query).
    Read { query: Bytes, consistency: Consistency },
    /// Request about a lease, which only the leader can answer. The response is that of a
    /// [`Query`](crate::Query) for the lease, except that
    /// [`remaining`](crate::LeaseStatus::remaining) is the time left now.
    Lease { id: LeaseId, ask: LeaseRequest },
    /// Change of membership. Requires version 4 of the state machine.
    Member(MemberRequest),
}

/// Kind of a lease request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LeaseRequest {
    /// Renewal of the lease for its full time from now on.
    KeepAlive,
    /// Query for the time that the lease has left.
    TimeToLive,
}

/// Required freshness of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before the read began.
    Linearizable,
    /// The read sees this replica's current state. It may be old, but it is always a state that the
    /// cluster has had since the replica started.
    Stale,
}

/// Response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Response {
    /// An encoded [`CommandResult`](crate::Outcome). The write is on the disks of a majority.
    Written(Bytes),
    /// An encoded [`Answer`](crate::Answer).
    Answer(Bytes),
    /// Result of a change of membership.
    Member(MemberResult),
    /// The request certainly had no effect.
    Refused { why: RefusalReason, message: String },
    /// The request may take effect, now or later, or not at all.
    Unknown(String),
}

/// Reason why a request certainly had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RefusalReason {
    /// No leader is known here, or the known leader did not accept the request.
    NoLeader { leader: Option<NodeId> },
    /// Too many requests are in flight. The client may retry after this many milliseconds.
    Busy { retry_after_millis: u32 },
    /// The request is invalid and must not be retried.
    Invalid,
    /// The disk or the quota is full.
    NoSpace,
    /// The request was not proposed before its deadline.
    TimedOut,
    /// This node is stopping.
    Stopping,
    /// The replicas' states differ, and no majority agrees. The cluster accepts no writes.
    Disagreement,
    /// This node's log is damaged. The node repairs it before it takes part again.
    Repairing,
}

impl Request {
    /// True if the request may be appended to the log.
    pub fn is_write(&self) -> bool {
        matches!(self, Request::Write { .. } | Request::Member(_))
    }
}

/// Returns the message that refuses a feature.
pub fn unsupported(what: &str) -> String {
    format!("a Byzantine-fault-tolerant cluster does not support {what}")
}
