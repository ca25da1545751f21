//! Health of a supervised cluster: its status as input to the [judgement](kvraft_health).
//!
//! [`NodeStatus`] and [`ClusterStatus`] are released and cannot gain fields. So a node's
//! [`Condition`] and the supervisor's [`HealthReport`] travel beside them, in the same response.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::SHORT_TIMEOUT;
use crate::wire::write_nodes;
use crate::{
    ClusterStatus, ControlError, MembershipIntent, NodeClient, NodeState, NodeStatus, State,
    SupervisorClient, requests,
};
use kvraft_chaos::Fault;
use kvraft_health::{
    ClusterObservation, Condition, Health, HealthReport, LogProgress, MemberObservation,
    PeerProgress, Silence,
};
use kvraft_schema::control_capnp::{node, supervisor};
use kvraft_types::{LogIndex, NodeId};

/// Time without an answer after which a leader counts a follower as lost. An observer waits as long
/// for a status.
const LOST_AFTER_MILLIS: u64 = 2_000;

/// Error with which a node of a Byzantine cluster answers a client's request for its status. Older
/// nodes send the same text, and no code beside it.
pub const STATUS_PROVES_NOTHING: &str =
    "the status of a node that may lie proves nothing: use its supervisor";

/// Status and health of a cluster at the same moment.
#[derive(Clone, Debug)]
pub struct ClusterReport {
    pub status: ClusterStatus,
    pub health: HealthReport,
    /// Active faults of nodes and links, without that of a drill.
    pub faults: Vec<Fault>,
    /// Nodes that cannot start, because their files are gone.
    pub without_data: Vec<NodeId>,
}

/// Status and condition of a node at the same moment.
#[derive(Clone, Debug)]
pub struct NodeReport {
    pub status: NodeStatus,
    /// `None` if the node's version reports none.
    pub condition: Option<Condition>,
}

impl ClusterStatus {
    /// True if reads and writes are served.
    pub fn serves(&self) -> bool {
        self.health() != Health::NotReady
    }

    /// Returns the health of the cluster. Unlike [`ClusterStatus::ready`], it distinguishes a
    /// cluster that lost some nodes from one that lost its quorum.
    ///
    /// The status does not contain alarms or stalls. This method infers them from `ready`, which it
    /// cannot do while a node is down too. [`SupervisorClient::health`] always knows them.
    pub fn health(&self) -> Health {
        let report = judge(self, &BTreeMap::new());
        if report.is_ready && !self.ready { Health::NotReady } else { report.health }
    }
}

impl SupervisorClient {
    /// Returns the health of the cluster, with the reasons if it is not ready.
    pub async fn health(&self) -> Result<HealthReport, ControlError> {
        Ok(cluster_report(self).await?.health)
    }
}

/// Judges a cluster whose nodes have reported `conditions`.
pub fn judge(status: &ClusterStatus, conditions: &BTreeMap<NodeId, Condition>) -> HealthReport {
    kvraft_health::judge(&cluster_observation(status, conditions))
}

/// Like [`judge`], for a supervisor that knows which nodes lie. A liar follows its peers like any
/// node, but once others are missing, it alone decides whether a put succeeds.
pub fn judge_with_faults(
    status: &ClusterStatus,
    conditions: &BTreeMap<NodeId, Condition>,
    faults: &[Fault],
) -> HealthReport {
    let mut cluster = cluster_observation(status, conditions);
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
pub fn judge_remote(
    status: &ClusterStatus,
    conditions: &BTreeMap<NodeId, Condition>,
    has_served_read: bool,
) -> HealthReport {
    let mut cluster = cluster_observation(status, conditions);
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

fn cluster_observation(
    status: &ClusterStatus,
    conditions: &BTreeMap<NodeId, Condition>,
) -> ClusterObservation {
    let voters = status.view().voters;
    // A joining node counts from the moment at which the quorum needs it.
    let votes = |id| status.leader.is_some() && voters.contains(&id);
    let has_joined = |node: &&NodeState| {
        node.standing != MembershipIntent::Joining || (votes(node.node) && node.is_ready())
    };
    let members = status.nodes.iter().filter(has_joined);
    let members = members.map(|node| observation(node, conditions.get(&node.node))).collect();
    let model = status.fault_model();
    ClusterObservation { model, leader: status.leader, voters, members, has_served_read: false }
}

fn observation(node: &NodeState, condition: Option<&Condition>) -> MemberObservation {
    let is_running = node.state == State::Running;
    let condition = condition.filter(|_| is_running);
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
        is_disk_full: is_running && node.report.as_ref().is_some_and(|report| report.disk_full),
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

/// Requests the status and the health of a cluster.
pub async fn cluster_report(supervisor: &SupervisorClient) -> Result<ClusterReport, ControlError> {
    let mut report = report_without_faults(supervisor).await?;
    if report.status.faults > 0 {
        // A newer supervisor may have faults that this version cannot read.
        report.faults = requests::faults(supervisor).await.unwrap_or_default();
        report.faults.retain(|fault| !fault.blind);
    }
    Ok(report)
}

/// Like [`cluster_report`], without the second request for the faults.
pub async fn report_without_faults(
    supervisor: &SupervisorClient,
) -> Result<ClusterReport, ControlError> {
    let request = supervisor.supervisor().status_request();
    let response = supervisor.call(SHORT_TIMEOUT, request.send().promise).await?;
    let malformed = ControlError::malformed("status");
    let results = response.get().map_err(&malformed)?;
    let status = ClusterStatus::read(results.get_status().map_err(&malformed)?)?;
    // A supervisor of an older version sends only the status.
    let health =
        from_json(results.get_health()).unwrap_or_else(|| judge(&status, &BTreeMap::new()));
    let without_data = results.get_without_data().map_err(&malformed)?.iter().map(NodeId).collect();
    Ok(ClusterReport { status, health, faults: Vec::new(), without_data })
}

/// Requests the status and the condition of a node.
pub async fn node_report(node: &NodeClient, timeout: Duration) -> Result<NodeReport, ControlError> {
    let request = node.client().status_request();
    let response = node.call(timeout, request.send().promise).await?;
    let malformed = ControlError::malformed("status");
    let results = response.get().map_err(&malformed)?;
    let status = NodeStatus::read(results.get_status().map_err(&malformed)?)?;
    Ok(NodeReport { status, condition: from_json(results.get_condition()) })
}

impl ClusterReport {
    pub fn write(&self, mut to: supervisor::status_results::Builder<'_>) {
        to.set_health(to_json(&self.health));
        write_nodes(
            &self.without_data,
            to.reborrow().init_without_data(self.without_data.len() as u32),
        );
        self.status.write(to.init_status());
    }
}

impl NodeReport {
    pub fn write(&self, mut to: node::status_results::Builder<'_>) {
        if let Some(condition) = &self.condition {
            to.set_condition(to_json(condition));
        }
        self.status.write(to.init_status());
    }
}

fn to_json(value: &impl Serialize) -> String {
    // These types have no maps with keys that JSON cannot express.
    serde_json::to_string(value).unwrap_or_default()
}

/// Returns `None` if the field is empty, or has a form that only a newer version knows. The status
/// beside it is still of use then.
fn from_json<T: DeserializeOwned>(text: capnp::Result<capnp::text::Reader<'_>>) -> Option<T> {
    serde_json::from_slice(text.ok()?.as_bytes()).ok()
}
