//! Health of a supervised cluster: its status as input to the [judgement](kvraft_health).

use std::time::Duration;

use crate::{ClusterStatus, MembershipIntent, NodeState, NodeStatus, State};
use kvraft_health::{
    ClusterObservation, HealthReport, LogProgress, MemberObservation, PeerProgress, Silence,
};
use kvraft_types::{LogIndex, NodeId};

/// Time without an answer after which a leader counts a follower as lost. An observer waits as long
/// for a status.
const LOST_AFTER_MILLIS: u64 = 2_000;

/// Judges a cluster whose supervisor knows which nodes lie. A liar follows its peers like any node,
/// but once others are missing, it alone decides whether a put succeeds.
pub fn judge_with_faults(status: &ClusterStatus) -> HealthReport {
    let mut cluster = cluster_observation(status);
    let faults = &status.active_faults;
    let is_one_missing = cluster.members.iter().any(|member| member.not_ready.is_some());
    if is_one_missing && !cluster.model.capabilities().stable_leader {
        for member in &mut cluster.members {
            if faults.iter().any(|fault| !fault.effects_on(member.node).lies.is_empty()) {
                member.not_ready.get_or_insert("lying".to_owned());
            }
        }
    }
    kvraft_health::judge(&cluster)
}

/// Judges a cluster on other machines, whose silent nodes may only be out of reach.
/// `has_served_read` is true if a linearizable read has just succeeded.
pub fn judge_remote(status: &ClusterStatus, has_served_read: bool) -> HealthReport {
    let mut cluster = cluster_observation(status);
    cluster.has_served_read = has_served_read;
    let running = status.nodes.iter().filter(|node| node.state == State::Running);
    let witnesses = Vec::from_iter(running.filter_map(|node| node.report.as_ref()));
    for member in &mut cluster.members {
        if !witnesses.iter().any(|witness| witness.node == member.node) {
            member.silence = Some(silence_of(member.node, &witnesses));
        }
    }
    kvraft_health::judge(&cluster)
}

/// Compares the silence of `node` with what the nodes that answer say about it.
pub fn silence_of(node: NodeId, witnesses: &[&NodeStatus]) -> Silence {
    let is_disconnected =
        |witness: &&NodeStatus| witness.links.iter().any(|it| it.peer == node && !it.connected);
    // The connections of a paused node stay open. Only a leader expects regular answers.
    let misses_answers = |witness: &&NodeStatus| {
        let peer = witness.peers.iter().find(|peer| peer.node == node);
        peer.and_then(|peer| peer.silent_millis).is_some_and(|it| it >= LOST_AFTER_MILLIS)
    };
    let is_cut_off = !witnesses.is_empty() && witnesses.iter().all(is_disconnected);
    if is_cut_off || witnesses.iter().any(misses_answers) {
        Silence::Confirmed
    } else {
        Silence::Unconfirmed
    }
}

fn cluster_observation(status: &ClusterStatus) -> ClusterObservation {
    let voters = status.view().voters;
    // A joining node counts from the moment at which the quorum needs it.
    let votes = |id| status.leader.is_some() && voters.contains(&id);
    let has_joined = |node: &&NodeState| {
        node.intent != MembershipIntent::Joining || (votes(node.node) && node.is_ready())
    };
    let members = status.nodes.iter().filter(has_joined);
    let members = members.map(observation).collect();
    let model = status.fault_model();
    ClusterObservation { model, leader: status.leader, voters, members, has_served_read: false }
}

fn observation(node: &NodeState) -> MemberObservation {
    let is_running = node.state == State::Running;
    let report = node.report.as_ref().filter(|_| is_running);
    let condition = report.and_then(|report| report.condition.as_ref());
    let state = if is_running { "not caught up" } else { node.state.as_str() };
    let reason = node.problem.as_ref().or(condition.and_then(|it| it.not_ready.as_ref()));
    let not_ready = match reason {
        _ if node.is_ready() => None,
        Some(reason) => Some(format!("{state} ({})", reason.trim_end())),
        None => Some(state.to_owned()),
    };
    MemberObservation {
        node: node.node,
        not_ready,
        should_run: node.state != State::Stopped,
        is_disk_full: report.is_some_and(|report| report.disk_full),
        condition: condition.cloned(),
        silence: None,
    }
}

/// Returns the input of a stall detector.
pub fn log_progress(status: &NodeStatus) -> LogProgress {
    let peers = status.peers.iter().map(|peer| PeerProgress {
        node: peer.node,
        matched: peer.match_index,
        silence: peer.silent_millis.map(Duration::from_millis),
    });
    LogProgress {
        node: status.node,
        last: status.last_index,
        durable: status.durable_index,
        committed: status.commit_index,
        applied: status.applied_index,
        awaits_block: false,
        peers: peers.collect(),
    }
}

/// Returns the last of the `leader`'s entries that `node` is known to have.
///
/// Nodes report at different times, so under load only the leader's view is consistent. But a new
/// leader knows nothing about a node that it has not reached. The entries that such a node has
/// committed are certainly the leader's, and later ones may not be.
pub fn known_match(leader: &NodeStatus, node: &NodeState) -> Option<LogIndex> {
    let matched = leader.peers.iter().find(|peer| peer.node == node.node)?.match_index;
    match matched.0 {
        0 => node.report.as_ref().map(|own| own.commit_index.min(leader.last_index)),
        _ => Some(matched),
    }
}
