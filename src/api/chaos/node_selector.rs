//! Selection of nodes by id, role or region.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use kvraft_config::Region;
use kvraft_types::NodeId;

/// Single node, or all nodes that have a role when the fault begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
#[non_exhaustive]
pub enum NodeSelector {
    Node(NodeId),
    Leader,
    /// One node other than the leader. The sender of a request [chooses](crate::follower) it.
    Follower,
    /// All nodes except the leader.
    Followers,
    /// Smallest majority of the voters: the leader, and then the lowest ids.
    Majority,
    /// All nodes outside of that majority.
    Minority,
    All,
    /// Only a [parser](crate::SelectorParser) that knows the region reads its name.
    Region(Region),
}

const ROLES: &[(&str, NodeSelector)] = &[
    ("leader", NodeSelector::Leader),
    ("follower", NodeSelector::Follower),
    ("followers", NodeSelector::Followers),
    ("majority", NodeSelector::Majority),
    ("minority", NodeSelector::Minority),
    ("all", NodeSelector::All),
];

impl NodeSelector {
    /// Returns true if the selected nodes depend on who leads.
    pub fn needs_leader(self) -> bool {
        !matches!(self, NodeSelector::Node(_) | NodeSelector::All | NodeSelector::Region(_))
    }
}

impl fmt::Display for NodeSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeSelector::Node(id) => id.fmt(f),
            NodeSelector::Region(region) => region.fmt(f),
            _ => {
                let role = ROLES.iter().find(|(_, who)| who == self);
                f.write_str(role.expect("every role has a name").0)
            }
        }
    }
}

impl FromStr for NodeSelector {
    type Err = String;

    fn from_str(text: &str) -> Result<NodeSelector, String> {
        if let Some((_, who)) = ROLES.iter().find(|(word, _)| *word == text) {
            return Ok(*who);
        }
        match text.parse::<u64>() {
            Ok(0) => Err("nodes are numbered from 1".to_owned()),
            Ok(id) => Ok(NodeSelector::Node(NodeId(id))),
            Err(_) => {
                let roles: Vec<_> = ROLES.iter().map(|(word, _)| *word).collect();
                Err(format!("`{text}` is not a node: write its number, or {}", roles.join(", ")))
            }
        }
    }
}

impl TryFrom<String> for NodeSelector {
    type Error = String;

    fn try_from(text: String) -> Result<NodeSelector, String> {
        text.parse().or_else(|why| text.parse().map(NodeSelector::Region).or(Err(why)))
    }
}

impl From<NodeSelector> for String {
    fn from(who: NodeSelector) -> String {
        who.to_string()
    }
}
