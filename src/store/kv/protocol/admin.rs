//! Operators' requests to one replica.

use kvraft_core_api::MembershipChange;
use kvraft_core_api::roster::Member;
use kvraft_types::NodeId;

/// Admin request to one replica. Replicas do not forward these, so one that only the
/// leader can carry out must be sent to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminRequest {
    /// Transfer of the leadership to `to`, or to the most up-to-date follower. Leader only.
    Transfer { to: Option<NodeId> },
    /// Change of the members. Leader only. A [new voter](new_voter) is promoted later.
    ChangeMembership { changes: Vec<MembershipChange> },
    /// Snapshot of the current state, which allows the log to be compacted.
    TakeSnapshot,
}

/// Returns the node that `changes` add and promote, if that is all they do. It joins as a learner,
/// and whichever node leads promotes it once it has caught up.
pub fn new_voter(changes: &[MembershipChange]) -> Option<NodeId> {
    use MembershipChange::{AddLearner, Promote};
    let [AddLearner { node, .. }, Promote { node: promoted }] = *changes else { return None };
    (node == promoted).then_some(node)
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

/// Tells an operator why a change is refused whose quorum would need one of the `absent` voters.
pub fn explain_missing_quorum(absent: &[Member]) -> String {
    let describe =
        |member: &Member| Some(format!("node {} {}", member.node, member.absence?.describe()));
    let reasons = Vec::from_iter(absent.iter().filter_map(describe)).join(", and ");
    let whom = if absent.len() == 1 { "it" } else { "one of them" };
    format!(
        "this change would leave no majority, because {reasons}: first restore or remove {whom}"
    )
}
