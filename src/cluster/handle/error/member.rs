//! Errors of the survey of the members, and of their changes.

use std::sync::Arc;

use super::{HandleError, list};
use crate::selection::Selection;
use kvraft_etcd_client::{Error, pb};
use kvraft_types::NodeId;

const NO_QUORUM: &str = "the members cannot change without a quorum";

#[derive(Debug, thiserror::Error)]
pub enum SurveyError {
    #[error("this command needs the status of etcd's members: {0}")]
    LacksRole(Error),
    #[error("{0} does not work through a gRPC proxy, which hides the members")]
    BehindProxy(&'static str),
    #[error("node {node} does not answer: {why}")]
    Silent { node: NodeId, why: String },
    #[error("this etcd has no leader")]
    NoLeader,
    #[error("no voter of this etcd answers")]
    NoVoter,
    #[error("no other voter of this etcd answers")]
    NoOtherVoter,
}

#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    // The name of a member.
    #[error("no leader is known: name a node by its ID")]
    NoLeader,
    #[error("there is no node {0}: a node ID must be a number, 1 or greater")]
    NotANumber(String),
    #[error("there is no node {0}: that member was added at an address of no node")]
    WithoutNode(String),
    #[error("there is no node {name}; the nodes are {}", names(members))]
    UnknownName { name: String, members: Vec<pb::Member> },
    #[error(
        "several members are called {name}, so name one by its ID; the nodes are {}",
        names(members)
    )]
    AmbiguousName { name: String, members: Vec<pb::Member> },

    // Requests that do not suit the cluster.
    #[error("a host joins and gets its vote by itself")]
    JoinsByItself,
    #[error("--peer-url needs the --endpoints of an etcd")]
    UnusedPeerUrl,
    #[error("a new member of an etcd needs --learner and --peer-url")]
    NeedsLearnerAndUrl,
    #[error("--purge cannot delete data on another machine: omit it")]
    RemotePurge,
    #[error("this command needs --endpoints")]
    NoHosts,

    // Changes that were not made.
    /// The voters `down` of a cluster of this machine stay down, and those `up` are too few.
    #[error("{NO_QUORUM}; down: {}", list(down))]
    NodesDown { cluster: Arc<Selection>, down: Vec<NodeId>, up: Vec<NodeId> },
    #[error("{NO_QUORUM}; down: {}", down.join(", "))]
    MembersDown { down: Vec<String> },
    #[error("nothing was changed: without {member}, no majority of the voters answers")]
    NeededForQuorum { member: String, down: Vec<String> },
    #[error("node {0} has not caught up, and stays a learner")]
    NotCaughtUp(NodeId),
    /// Has the advice for a refusal that waiting cannot end.
    #[error("{0}")]
    LastingRefusal(String),
    /// `down` has the voters that do not answer.
    #[error("{source}")]
    Refused { source: Error, down: Vec<String> },
    /// `retry` is the change, if the same request continues it.
    #[error("{cause}")]
    Change { cluster: Arc<Selection>, cause: Box<HandleError>, retry: Option<UnfinishedChange> },

    // The transfer of the leadership.
    #[error("{cause}")]
    Transfer { cluster: Arc<Selection>, cause: Box<HandleError> },
    #[error("node {node} became leader, but its status failed: {source}")]
    SilentLeader { node: NodeId, source: Error },
}

#[derive(Clone, Copy, Debug)]
pub enum UnfinishedChange {
    /// `node` is the one that joins, if there is one yet.
    Add {
        node: Option<NodeId>,
        is_learner: bool,
    },
    Promote(NodeId),
    Remove {
        node: NodeId,
        purges: bool,
    },
}

/// Lists members by their hexadecimal IDs and their names. One that has never run has no name.
fn names(members: &[pb::Member]) -> String {
    let name = |it: &pb::Member| format!("{:x} {}", it.id, it.name).trim_end().to_owned();
    Vec::from_iter(members.iter().map(name)).join(", ")
}
