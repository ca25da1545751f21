//! The members of a group, and their changes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use kvraft_types::NodeId;

/// Members of the group. Stored in the log, and in effect once appended (paper §6).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Configuration {
    /// Members whose majority decides.
    pub voters: BTreeSet<NodeId>,
    /// Old voters during a joint change, when a majority of each set must agree. Otherwise empty.
    pub outgoing: BTreeSet<NodeId>,
    /// Members that receive the log but do not vote.
    pub learners: BTreeSet<NodeId>,
    /// Address at which each member listens for its peers, in the transport's format (`unix:/…`,
    /// `tcp:127.0.0.1:…`). Consensus does not interpret it.
    pub addresses: BTreeMap<NodeId, String>,
}

impl Configuration {
    /// Returns all members, including learners and outgoing voters.
    pub fn members(&self) -> BTreeSet<NodeId> {
        self.voters.iter().chain(&self.outgoing).chain(&self.learners).copied().collect()
    }
}

/// Single change of the members.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MembershipChange {
    /// Adds `node`, which listens at `address`, as a member without a vote.
    AddLearner {
        /// The new member.
        node: NodeId,
        /// Its [address](Configuration::addresses).
        address: String,
    },
    /// Gives a learner a vote. Refused until it has caught up.
    Promote {
        /// The learner.
        node: NodeId,
    },
    /// Turns a voter into a learner.
    Demote {
        /// The voter.
        node: NodeId,
    },
    /// Removes a member.
    Remove {
        /// The member.
        node: NodeId,
    },
    /// Changes the address of a member.
    Relocate {
        /// The member.
        node: NodeId,
        /// Its new [address](Configuration::addresses).
        address: String,
    },
}
