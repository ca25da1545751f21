//! Health of a supervised cluster: its status as input to the [judgement](kvraft_health).

use std::time::Duration;

use crate::{ClusterStatus, MembershipIntent, NodeState, NodeStatus, State};
use kvraft_chaos::Fault;
use kvraft_core_api::Configuration;
use kvraft_core_api::roster::{Absence, Change, Roster};
use kvraft_health::{
    ClusterObservation, HealthReport, LogProgress, MemberObservation, Outage, PeerProgress, Silence,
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
    let is_one_missing = cluster.members.iter().any(|member| member.outage.is_some());
    if is_one_missing && !cluster.model.capabilities().stable_leader {
        for member in &mut cluster.members {
            if faults.iter().any(|fault| !fault.effects_on(member.node).lies.is_empty()) {
                let detail = "lying".to_owned();
                member.outage.get_or_insert(Outage { absence: Absence::Lying, detail });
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

impl ClusterStatus {
    /// Returns the members, with the links that injected faults cut at this moment.
    pub fn roster(&self) -> Roster {
        let now = kvraft_text::unix_millis();
        let nodes = || self.nodes.iter().map(|state| state.node);
        let mut cuts = Vec::new();
        for from in nodes() {
            let table = Fault::table(0, &self.active_faults, from);
            let cut_off = nodes().filter(|to| table.policy(*to, now).passes_nothing());
            cuts.extend(cut_off.map(|to| Change::Cut(from, to)));
        }
        Roster::of(self.fault_model(), self.health.members.clone()).after(cuts)
    }

    /// Returns the word for the role that a node has last reported, for a table.
    pub fn describe_role(&self, node: &NodeState) -> Option<&'static str> {
        let role = node.report.as_ref()?.role;
        Some(match self.health.absence_of(node.node) {
            Some(Absence::Repairing) => "repairing",
            _ if !self.fault_model().capabilities().stable_leader => "voter",
            _ => role.as_str(),
        })
    }

    /// Returns the members according to the leader, or else to the most advanced node. Before any
    /// node has reported, each one is taken for a voter.
    pub fn configuration(&self) -> Configuration {
        let reports = self.nodes.iter().filter_map(|state| state.report.as_ref());
        let newest = reports.filter(|report| !report.voters.is_empty()).max_by_key(|report| {
            (Some(report.node) == self.leader, report.commit_index, report.last_index)
        });
        newest.map(NodeStatus::configuration).unwrap_or_else(|| Configuration {
            voters: self.nodes.iter().map(|state| state.node).collect(),
            ..Configuration::default()
        })
    }
}

impl NodeStatus {
    /// Returns the node's latest configuration, without the addresses.
    pub fn configuration(&self) -> Configuration {
        Configuration {
            voters: self.voters.iter().copied().collect(),
            outgoing: self.outgoing.iter().copied().collect(),
            learners: self.learners.iter().copied().collect(),
            ..Configuration::default()
        }
    }
}

fn cluster_observation(status: &ClusterStatus) -> ClusterObservation {
    let configuration = status.configuration();
    // A joining node counts from the moment at which the quorum needs it.
    let has_joined = |node: &&NodeState| {
        node.intent != MembershipIntent::Joining
            || (configuration.voters.contains(&node.node) && node.is_ready())
    };
    let (members, joining): (Vec<_>, Vec<_>) = status.nodes.iter().partition(has_joined);
    let observation = |node: &NodeState| MemberObservation {
        distance: status.network.distance(node.node),
        ..observation(node)
    };
    ClusterObservation {
        model: status.fault_model(),
        leader: status.leader,
        configuration,
        members: members.into_iter().map(observation).collect(),
        joining: joining.into_iter().map(observation).collect(),
        has_served_read: false,
    }
}

fn observation(node: &NodeState) -> MemberObservation {
    let absence = match (node.state, &node.report) {
        (State::Running, Some(report)) => return observation_of_report(report),
        (State::Running | State::Starting, _) => Absence::Starting,
        (State::Unresponsive, _) => Absence::Silent,
        (State::Paused, _) => Absence::Paused,
        (State::Stopping | State::Stopped | State::BackingOff | State::CrashLooping, _) => {
            Absence::Down
        }
    };
    let state = if node.state == State::Running { State::Starting } else { node.state };
    let detail = match &node.problem {
        Some(problem) => format!("{state} ({})", problem.trim_end()),
        None => state.to_string(),
    };
    let should_run = node.state != State::Stopped;
    MemberObservation { should_run, ..MemberObservation::absent(node.node, absence, detail) }
}

fn observation_of_report(report: &NodeStatus) -> MemberObservation {
    let mut condition = report.condition.clone().unwrap_or_default();
    let reason = condition.not_ready.take().unwrap_or_else(|| "it gives no reason".to_owned());
    condition.not_ready = (!report.ready).then_some(reason);
    let mut member = MemberObservation::answering(report.node, condition);
    member.condition.take_if(|_| report.condition.is_none());
    member.is_disk_full = report.disk_full;
    member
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
