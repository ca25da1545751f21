//! Bounds of an exploration, and the faults that it includes.

use kvraft_consensus::MembershipChange;

use crate::spec::node::Setup;
use crate::spec::world::EventBudget;

/// Behavior of the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    /// Each link delivers messages in order, like a connection, after any delay.
    InOrder,
    /// Messages arrive in any order, any number of times or never. Once sent, a message may arrive
    /// at any later time.
    Unreliable,
}

/// Start of elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Elections {
    /// On request, without a pre-vote. Safety must not depend on pre-votes, and there are fewer
    /// messages.
    OnRequest,
    /// After an election timeout, with a pre-vote.
    ByTimeout,
}

#[derive(Clone, Debug)]
pub struct Bounds {
    pub name: &'static str,
    /// Number of initial members.
    pub voters: u64,
    /// Number of additional nodes with an empty disk.
    pub spare: u64,
    pub setup: Setup,
    pub network: Network,
    pub elections: Elections,
    pub budget: EventBudget,
    /// True if followers receive reads as well.
    pub follower_reads: bool,
    /// Membership changes that may be requested.
    pub allowed_changes: Vec<Vec<MembershipChange>>,
    /// Existing log entries: for each voter the terms of the entries after the first, such as
    /// `2,2||3`.
    pub logs: Option<&'static str>,
    /// Maximum number of states.
    pub max_states: usize,
}

impl Bounds {
    /// Returns bounds with three nodes, a network that keeps messages in order, and no events.
    pub fn new(name: &'static str) -> Bounds {
        Bounds {
            name,
            voters: 3,
            spare: 0,
            setup: Setup::default(),
            network: Network::InOrder,
            elections: Elections::OnRequest,
            budget: EventBudget::default(),
            follower_reads: false,
            allowed_changes: Vec::new(),
            logs: None,
            max_states: usize::MAX,
        }
    }

    /// Returns true if all nodes are interchangeable at the beginning.
    pub fn is_symmetric(&self) -> bool {
        self.spare == 0 && self.allowed_changes.is_empty() && self.logs.is_none()
    }
}
