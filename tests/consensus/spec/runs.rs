//! Bounds of the explorations, each with one kind of fault or operation.

use kvraft_consensus::MembershipChange;
use kvraft_types::NodeId;

use crate::spec::bounds::{Bounds, Elections, Network};
use crate::spec::node::Setup;
use crate::spec::world::EventBudget;

pub fn crashes(elections: u8, proposals: u8, crashes: u8) -> Bounds {
    Bounds {
        setup: Setup { slow_disks: true, ..Setup::default() },
        budget: EventBudget { elections, proposals, crashes, ..EventBudget::default() },
        ..Bounds::new("crashes")
    }
}

pub fn loss(elections: u8, proposals: u8, losses: u8, repeats: u8) -> Bounds {
    let left = EventBudget { elections, proposals, losses, repeats, ..EventBudget::default() };
    Bounds { budget: left, ..Bounds::new("loss") }
}

pub fn disorder(elections: u8, proposals: u8) -> Bounds {
    let left = EventBudget { elections, proposals, ..EventBudget::default() };
    Bounds { network: Network::Unreliable, budget: left, ..Bounds::new("duplication, reordering") }
}

pub fn membership(elections: u8, proposals: u8, changes: u8) -> Bounds {
    let left = EventBudget { elections, proposals, changes, ..EventBudget::default() };
    let remove = |node| MembershipChange::Remove { node: NodeId(node) };
    // Either only the leader remains, or only the leader is removed.
    let menu = vec![vec![remove(2), remove(3)], vec![remove(1)]];
    Bounds { budget: left, allowed_changes: menu, ..Bounds::new("membership, shrinking") }
}

/// A fourth node joins and gets a vote, while another node loses its vote.
pub fn growth(elections: u8, proposals: u8, changes: u8) -> Bounds {
    let left = EventBudget { elections, proposals, changes, ..EventBudget::default() };
    let node = NodeId(4);
    let menu = vec![
        vec![MembershipChange::AddLearner { node, address: String::new() }],
        vec![MembershipChange::Promote { node }, MembershipChange::Demote { node: NodeId(1) }],
    ];
    Bounds { budget: left, allowed_changes: menu, spare: 1, ..Bounds::new("membership, growing") }
}

pub fn snapshots(elections: u8, proposals: u8, snapshots: u8, repeats: u8) -> Bounds {
    let left = EventBudget { elections, proposals, snapshots, repeats, ..EventBudget::default() };
    Bounds { budget: left, ..Bounds::new("snapshots") }
}

pub fn reads(elections: u8, proposals: u8, reads: u8) -> Bounds {
    let left = EventBudget { elections, proposals, reads, ..EventBudget::default() };
    Bounds { budget: left, follower_reads: true, ..Bounds::new("reads") }
}

pub fn pre_vote(elections: u8, proposals: u8, losses: u8, repeats: u8) -> Bounds {
    let left = EventBudget { elections, proposals, losses, repeats, ..EventBudget::default() };
    Bounds { budget: left, elections: Elections::ByTimeout, ..Bounds::new("pre-vote") }
}

/// Each message contains one command, so that an old entry can reach a majority before an entry of
/// the leader's own term.
pub fn figure_8(elections: u8, proposals: u8, logs: Option<&'static str>) -> Bounds {
    let left = EventBudget { elections, proposals, ..EventBudget::default() };
    let setup = Setup { max_message_bytes: Some(1), ..Setup::default() };
    Bounds { budget: left, setup, logs, ..Bounds::new("figure 8") }
}
