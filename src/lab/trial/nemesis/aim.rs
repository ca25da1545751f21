//! Performs a [sequence](super::sequences) of faults, and watches the nodes for its moments.
//!
//! The nemesis asks the nodes themselves, because the supervisor's status may be 250 ms old.

use std::time::Duration;

use futures::future::select_all;
use tokio::time::{sleep, timeout};

use super::admin_faults::AdminFaultKind;
use super::plan::{PlannedFault, PlannedSequence, shuffle};
use super::sequences::{Moment, Step, Voters};
use super::{RETRY_DELAY, Shared, forced_snapshots};
use crate::leader_monitor::Leadership;
use crate::maintenance::Target;
use kvraft_chaos::{FaultSpec, NodeSelector};
use kvraft_control::{ClusterStatus, ControlError, NodeClient, NodeState, NodeStatus, Role, State};
use kvraft_scenario::action::AdminStep;
use kvraft_types::{NodeId, Random, Term};

/// Time after which a sequence continues without its moment, with default timings.
const MOMENT_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Time after which a fault ends if nobody heals it, with default timings.
const FAULT_LIFETIME: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(15);
/// Number of writes that make a [`Moment::Acknowledgement`]. A single one may be older than the
/// last step.
const ACKNOWLEDGED_WRITES: u64 = 4;
/// Time for which a burst or a compaction waits. A leader that is cut off never answers.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(250);

/// Sequence in progress.
struct Aim<'a> {
    nemesis: &'a Shared,
    /// The cluster at the start.
    before: ClusterStatus,
    /// Last leader that the sequence has seen, and its term.
    leader: NodeId,
    term: Term,
    can_force_snapshots: bool,
}

impl Shared {
    /// Returns false if the sequence must be tried again, because the cluster did not work.
    pub(super) async fn run_sequence(&self, planned: &PlannedSequence) -> bool {
        let mut random = Random::from_seed(planned.seed);
        let Some((before, mut voters)) = self.in_time(self.working_cluster()).await else {
            return false;
        };
        if voters.followers.len() + 1 < planned.sequence.min_nodes {
            return true;
        }
        shuffle(&mut voters.followers, &mut random);
        let can_force_snapshots = self.credentials.remote.is_none();
        let term = before.term;
        let mut aim =
            Aim { nemesis: self, before, leader: voters.leader, term, can_force_snapshots };
        for step in (planned.sequence.steps)(&voters, &mut random) {
            if *self.stopped.borrow() {
                return true;
            }
            let is_allowed = match &step {
                Step::Inject(kind, _) => planned.allowed.contains(kind),
                Step::Compact => planned.allowed.contains(&AdminFaultKind::Compact.name()),
                Step::Burst | Step::SnapshotDuringBurst => planned.may_burst,
                _ => true,
            };
            if is_allowed {
                aim.perform(step).await;
            }
        }
        let _ = self.heal_except(&[]).await;
        true
    }

    /// Waits until the cluster acknowledges writes, and no node is about to return.
    async fn working_cluster(&self) -> (ClusterStatus, Voters) {
        self.acknowledgements(1).await;
        loop {
            if let Ok(status) = self.status().await
                && let Some(leader) = status.leader
                && !status.nodes.iter().any(|it| it.state == State::Starting)
            {
                let runs = |id| status.node(id).is_some_and(|it| it.state == State::Running);
                let voters = status.view().voters.into_iter();
                let followers = voters.filter(|id| *id != leader && runs(*id)).collect();
                return (status, Voters { leader, followers });
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn acknowledgements(&self, count: u64) {
        let awaited = self.history_handle.progress().writes + count;
        while self.history_handle.progress().writes < awaited {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns `None` if the moment takes too long, or if it is time to stop.
    async fn in_time<T>(&self, moment: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            seen = moment => Some(seen),
            _ = self.sleep(self.pace.timeout(MOMENT_TIMEOUT)) => None,
        }
    }
}

impl Aim<'_> {
    async fn perform(&mut self, step: Step) {
        let nemesis = self.nemesis;
        match step {
            Step::Inject(kind, spec) => self.inject(kind, spec).await,
            Step::Await(Moment::SnapshotInstall) | Step::Snapshot(_)
                if !self.can_force_snapshots => {}
            Step::Await(moment) => {
                nemesis.in_time(self.wait_for(moment)).await;
            }
            Step::Wait(time) => {
                nemesis.sleep(time).await;
            }
            Step::Snapshot(limit) => {
                let _ = timeout(limit, forced_snapshots::discard_logs(nemesis, &self.before)).await;
            }
            Step::Burst => self.burst().await,
            Step::SnapshotDuringBurst => {
                let snapshot = async {
                    sleep(REQUEST_TIMEOUT / 2).await;
                    forced_snapshots::discard_logs(nemesis, &self.before).await;
                };
                tokio::join!(self.burst(), snapshot);
            }
            Step::Compact => {
                if let Ok(leader) = self.leader_as_target() {
                    nemesis.note(AdminStep::Compact);
                    let _ = leader.compact(0).await;
                }
            }
            // A fault that cannot be healed ends by itself.
            Step::HealEarlier => {
                let last = nemesis.injected.borrow().last().and_then(|fault| fault.id);
                let _ = nemesis.heal_except(last.as_slice()).await;
            }
            Step::Heal(kind) => {
                let mut others = nemesis.injected.borrow().clone();
                others.retain(|fault| fault.kind != kind);
                let kept = Vec::from_iter(others.iter().filter_map(|fault| fault.id));
                let _ = nemesis.heal_except(&kept).await;
            }
        }
    }

    async fn burst(&self) {
        if let Ok(leader) = self.leader_as_target() {
            leader.burst().await;
        }
    }

    fn leader_as_target(&self) -> Result<Target, String> {
        Target::new(self.leader, &self.before, &self.nemesis.credentials, REQUEST_TIMEOUT)
    }

    async fn inject(&self, kind: &'static str, mut spec: FaultSpec) {
        if let FaultSpec::Node { nodes, .. }
        | FaultSpec::Isolate { nodes }
        | FaultSpec::OneWay { from: nodes, .. } = &mut spec
            && nodes[..] == [NodeSelector::Leader]
        {
            *nodes = vec![NodeSelector::Node(self.leader)];
        }
        let lasts = self.nemesis.pace.timeout(FAULT_LIFETIME);
        let planned = PlannedFault { kind, spec, after: Duration::ZERO, lasts };
        let record = match self.nemesis.inject(&planned).await {
            Ok(fault) => self.nemesis.injected_fault(&planned, &fault),
            Err(error) => self.nemesis.refused(&planned, error),
        };
        self.nemesis.injected.borrow_mut().push(record);
    }

    async fn wait_for(&mut self, moment: Moment) {
        let term = self.term;
        match moment {
            Moment::Acknowledgement => self.nemesis.acknowledgements(ACKNOWLEDGED_WRITES).await,
            Moment::Vote => {
                let has_voted = |it: &NodeStatus| it.voted_for.is_some_and(|id| id != it.node);
                let voter = self.first_report(|it| it.term > term && has_voted(it)).await;
                self.leader = voter.voted_for.unwrap_or(self.leader);
            }
            Moment::NewLeader => {
                let leader =
                    self.first_report(|it| it.term > term && it.role == Role::Leader).await;
                self.leader = leader.node;
                self.term = leader.term;
                self.nemesis.leaders.borrow_mut().push(Leadership {
                    since: self.nemesis.history_handle.now(),
                    leader: Some(leader.node),
                    term: leader.term.0,
                });
            }
            Moment::SnapshotInstall => {
                let earlier = |id| Some(self.before.node(id)?.report.as_ref()?.snapshots_installed);
                self.first_report(|it| it.snapshots_installed > earlier(it.node).unwrap_or(0))
                    .await;
            }
        }
    }

    /// Polls each node by itself, so that a silent one does not hide the moment at another.
    async fn first_report(&self, is_awaited: impl Fn(&NodeStatus) -> bool) -> NodeStatus {
        let watch = async |node: &NodeState| loop {
            match poll(node, &is_awaited).await {
                Ok(report) => return report,
                Err(_) => sleep(RETRY_DELAY).await,
            }
        };
        select_all(self.before.nodes.iter().map(|node| Box::pin(watch(node)))).await.0
    }
}

async fn poll(
    node: &NodeState,
    is_awaited: &impl Fn(&NodeStatus) -> bool,
) -> Result<NodeStatus, ControlError> {
    let client = NodeClient::connect(node.node, &node.control).await?;
    loop {
        let report = client.status(MOMENT_TIMEOUT).await?;
        if is_awaited(&report) {
            return Ok(report);
        }
        sleep(POLL_INTERVAL).await;
    }
}
