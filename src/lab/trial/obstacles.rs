//! Faults and actions of users that keep nodes from serving.
//!
//! A node that a user has cut off is right to stay silent. A trial therefore starts and ends
//! without such nodes, and a check that times out beside an obstacle is undecided. No obstacle
//! excuses a wrong answer.

use std::collections::BTreeSet;
use std::fmt;

use super::check::Unmet;
use super::disturbances::ActionKind;
use super::wording::{counted, list};
use kvraft_chaos::Fault;
use kvraft_control::{ClusterStatus, MembershipIntent, NodeState, State};
use kvraft_core_api::roster::{Absence, Change, Roster};
use kvraft_health::Health;
use kvraft_types::NodeId;

/// Number of obstacles that one sentence names.
const MAX_NAMED: usize = 3;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Obstacle {
    Fault(Box<Fault>),
    Action(ActionKind, NodeId),
}

impl Obstacle {
    /// Returns the present ones. The run's own faults must have ended.
    pub fn all(status: &ClusterStatus, faults: &[Fault]) -> Vec<Obstacle> {
        let mut all = Vec::from_iter(faults.iter().map(|it| Obstacle::Fault(it.clone().into())));
        for node in &status.nodes {
            if faults.iter().all(|fault| !fault.taken_away().contains(&node.node)) {
                all.extend(action_on(node).map(|kind| Obstacle::Action(kind, node.node)));
            }
        }
        all
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Fault(fault) => write!(f, "`{fault}`"),
            Obstacle::Action(kind, node) => write!(f, "`{} {node}`", kind.command()),
        }
    }
}

/// Names the obstacles, in words that continue "because of".
pub(crate) fn describe(obstacles: &[Obstacle]) -> String {
    let names = BTreeSet::from_iter(obstacles.iter().map(Obstacle::to_string));
    let unnamed = names.len().saturating_sub(MAX_NAMED);
    let others = (unnamed > 0).then(|| counted(unnamed as u64, "other fault"));
    format!("your {}", list(names.into_iter().take(MAX_NAMED).chain(others)))
}

/// Returns the result of a check that has waited in vain.
pub(crate) fn timeout(what: &str, obstacles: &[Obstacle]) -> Unmet {
    match obstacles {
        [] => Unmet::Broken(what.to_owned()),
        _ => Unmet::Unseen(format!("{what}, but {} may explain that", describe(obstacles))),
    }
}

fn action_on(node: &NodeState) -> Option<ActionKind> {
    ActionKind::of_state(node.state).or(match node.intent {
        MembershipIntent::Member => None,
        MembershipIntent::Joining => Some(ActionKind::AddMember),
        _ => Some(ActionKind::RemoveMember),
    })
}

/// Returns the nodes that obstacles keep from following the leader.
pub(crate) fn silenced_nodes(status: &ClusterStatus) -> Vec<NodeId> {
    let faults = &status.active_faults;
    let is_silenced = |node: &&NodeState| {
        action_on(node).is_some() || faults.iter().any(|fault| silences(fault, node, status))
    };
    status.nodes.iter().filter(is_silenced).map(|it| it.node).collect()
}

/// Returns the obstacles that cut a link or silence a node.
pub(crate) fn silencing(status: &ClusterStatus) -> Vec<Obstacle> {
    let faults = &status.active_faults;
    let mut faults = faults.clone();
    faults.retain(|fault| {
        fault.cut_links().next().is_some()
            || status.nodes.iter().any(|node| silences(fault, node, status))
    });
    Obstacle::all(status, &faults)
}

fn silences(fault: &Fault, node: &NodeState, status: &ClusterStatus) -> bool {
    let effects = fault.effects_on(node.node);
    let is_link_to_leader = |link| {
        status
            .leader
            .is_some_and(|leader| link == (node.node, leader) || link == (leader, node.node))
    };
    // A fault may have crashed its node, but is not the reason why a user has paused or stopped it.
    let is_down_unasked = node.state != State::Running && action_on(node).is_none();
    fault.cut_links().any(is_link_to_leader)
        || effects.takes_away()
        || effects.kill_interval_millis.is_some()
        || effects.disk.is_some_and(|disk| disk.full)
        || (fault.nodes.contains(&node.node) && is_down_unasked)
}

/// True if obstacles silence some nodes, and all others are ready and form a quorum.
pub fn serves_despite_obstacles(status: &ClusterStatus) -> bool {
    let silenced = silenced_nodes(status);
    let others = || status.nodes.iter().filter(|it| !silenced.contains(&it.node));
    !silenced.is_empty()
        // Such a node may only be restarting, after a fault of the run itself.
        && status.nodes.iter().all(|it| it.state != State::Stopping)
        && status.health.health != Health::NotReady
        && others().all(NodeState::is_ready)
        && status.roster().survives(silenced.iter().copied().map(Change::Lose))
}

/// True if obstacles that outlast the Unix time `deadline_millis` leave no quorum.
pub(crate) fn prevents_quorum(status: &ClusterStatus, deadline_millis: u64) -> bool {
    let faults = &status.active_faults;
    let is_lasting = |fault: &&Fault| fault.flap.is_none() && !fault.is_over(deadline_millis);
    let (lasting, passing): (Vec<_>, Vec<_>) = faults.iter().partition(is_lasting);
    let stays_down = |node: &NodeState| {
        matches!(node.state, State::Stopped | State::Paused)
            && !passing.iter().any(|fault| fault.nodes.contains(&node.node))
    };
    let absence = |node| status.node(node).is_none_or(stays_down).then_some(Absence::Down);
    let cuts = lasting.into_iter().flat_map(Fault::cut_links);
    let roster = Roster::new(status.fault_model(), &status.configuration(), absence);
    !roster.survives(cuts.map(|(from, to)| Change::Cut(from, to)))
}
