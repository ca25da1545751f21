//! Operators' requests to one replica.

use kvraft_consensus::MembershipChange;
use kvraft_types::NodeId;

/// Admin request to one replica. Replicas do not forward these, so one that only the
/// leader can carry out must be sent to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminRequest {
    /// Transfer of the leadership to `to`, or to the most up-to-date follower. Leader only.
    Transfer { to: Option<NodeId> },
    /// Change of the members. Leader only.
    ChangeMembership { changes: Vec<MembershipChange> },
    /// Snapshot of the current state, which allows the log to be compacted.
    TakeSnapshot,
}

/// Result of an [`AdminRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminResult {
    /// The request is complete. The text describes the new state to the operator.
    Done(String),
    /// The request certainly had no effect. If it needs the leader, `leader` names the leader, if
    /// known.
    Refused { leader: Option<NodeId>, message: String },
    /// The request was started, but its result is unknown.
    Unknown(String),
}
