//! Reasons why a fault cannot begin.

use std::collections::BTreeSet;

use crate::node_selector::NodeSelector;
use kvraft_config::Region;
use kvraft_types::NodeId;

/// Reason why a fault cannot begin, or why a selection of nodes is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFault {
    /// An argument is out of range. Only the fault itself can describe its range.
    #[error("{0}")]
    Argument(String),
    #[error("`{0}`: no leader is known")]
    NoLeader(NodeSelector),
    #[error("there is no node {node}; there are {}", list(known))]
    NoSuchNode { node: NodeId, known: BTreeSet<NodeId> },
    #[error("only kvctl and scenarios take `follower`; name a node by its ID")]
    FollowerNotChosen,
    #[error("this cluster has no follower")]
    NoFollower,
    #[error("`follower` is node {0}, which is listed twice")]
    FollowerListedTwice(NodeId),
    #[error("`follower` is node {0}, which has no link to itself")]
    FollowerLinkedToItself(NodeId),
    #[error("no node is in the region `{0}`")]
    EmptyRegion(Region),
    #[error("no nodes are selected")]
    EmptySelection,
    #[error("node {0} would be in two groups")]
    InTwoGroups(NodeId),
    #[error("a bridge must be one node, but `{0}` is not")]
    SeveralBridges(NodeSelector),
    #[error("this link policy contains no fault")]
    EmptyPolicy,
    #[error("a hidden fault cannot be requested")]
    Hidden,
    #[error("corrupt one node at a time: data damaged on several may be lost")]
    CorruptsSeveral,
    #[error("the fault would affect no link or node")]
    NoEffect,
    #[error("a {fault} fault cannot flap")]
    CannotFlap { fault: &'static str },
}

impl InvalidFault {
    pub(crate) fn argument(why: impl ToString) -> InvalidFault {
        InvalidFault::Argument(why.to_string())
    }
}

fn list(nodes: &BTreeSet<NodeId>) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}
