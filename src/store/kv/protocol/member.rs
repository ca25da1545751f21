//! Changes of membership that etcd clients request.

use kvraft_types::NodeId;

/// Change of membership that an etcd client requests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MemberRequest {
    /// New member, which its peers reach at `address`, in the format of `PeerUrls`.
    Add {
        address: String,
        learner: bool,
    },
    /// Promotion of a learner to a voter.
    Promote {
        node: NodeId,
    },
    Remove {
        node: NodeId,
    },
    /// New address of a member.
    Update {
        node: NodeId,
        address: String,
    },
}

/// Result of a change of membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MemberResult {
    /// The change of this member is complete.
    Done { node: NodeId },
    /// The change certainly had no effect.
    Refused(MemberRefusal),
}

/// Reason for refusing a change of membership, as known to etcd clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MemberRefusal {
    /// Too few of the resulting voters have ever started.
    NotEnoughStarted,
    /// Too few voters have been reachable for long enough.
    Unhealthy,
    /// Another member uses the address.
    AddressExists,
    NotFound,
    NotLearner,
    NotCaughtUp,
    TooManyLearners,
    TooManyMembers,
}
