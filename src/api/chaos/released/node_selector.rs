//! The released selector of nodes, which lacks `follower`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use kvraft_types::NodeId;

/// Error for a fault or a role that has no released shape.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is newer than this interface")]
pub struct NewerFault(pub &'static str);

/// Single node, or all nodes that have a role when the fault begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum NodeSelector {
    Node(NodeId),
    Leader,
    /// All nodes except the leader.
    Followers,
    /// Smallest majority of the voters: the leader, and then the lowest ids.
    Majority,
    /// All nodes outside of that majority.
    Minority,
    All,
}

impl From<NodeSelector> for crate::NodeSelector {
    fn from(from: NodeSelector) -> Self {
        match from {
            NodeSelector::Node(id) => Self::Node(id),
            NodeSelector::Leader => Self::Leader,
            NodeSelector::Followers => Self::Followers,
            NodeSelector::Majority => Self::Majority,
            NodeSelector::Minority => Self::Minority,
            NodeSelector::All => Self::All,
        }
    }
}

impl TryFrom<crate::NodeSelector> for NodeSelector {
    type Error = NewerFault;

    fn try_from(from: crate::NodeSelector) -> Result<Self, NewerFault> {
        Ok(match from {
            crate::NodeSelector::Node(id) => Self::Node(id),
            crate::NodeSelector::Leader => Self::Leader,
            crate::NodeSelector::Followers => Self::Followers,
            crate::NodeSelector::Majority => Self::Majority,
            crate::NodeSelector::Minority => Self::Minority,
            crate::NodeSelector::All => Self::All,
            crate::NodeSelector::Follower => return Err(NewerFault("follower")),
        })
    }
}

impl fmt::Display for NodeSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::NodeSelector::from(*self).fmt(f)
    }
}

impl FromStr for NodeSelector {
    type Err = String;

    fn from_str(text: &str) -> Result<NodeSelector, String> {
        let working: crate::NodeSelector = text.parse()?;
        NodeSelector::try_from(working).map_err(|error| error.to_string())
    }
}

impl TryFrom<String> for NodeSelector {
    type Error = String;

    fn try_from(text: String) -> Result<NodeSelector, String> {
        text.parse()
    }
}

impl From<NodeSelector> for String {
    fn from(who: NodeSelector) -> String {
        who.to_string()
    }
}
