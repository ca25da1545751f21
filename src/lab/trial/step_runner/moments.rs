//! Watches the nodes for the [`Moment`] that a step waits for.
//!
//! The watcher asks the nodes themselves, because the supervisor's status may be 250 ms old.

use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::history_handle::HistoryHandle;
use crate::leader_monitor::Leadership;
use kvraft_chaos::scenario::Step;
use kvraft_chaos::scenario::trigger::{Condition, Moment};
use kvraft_control::{ClusterStatus, ControlError, NodeClient, NodeState, NodeStatus, Role};
use kvraft_types::{NodeId, Term};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const STATUS_TIMEOUT: Duration = Duration::from_millis(2_500);
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

pub(super) struct MomentWatcher {
    clock: HistoryHandle,
    /// The nodes at the time from which the moments count.
    before: Rc<[NodeState]>,
    /// Term of the last leader.
    term: Term,
    /// Index of the step for which `polls` run, one for each node. A silent node must not hide the
    /// moment at another.
    step: Option<usize>,
    polls: JoinSet<NodeStatus>,
    /// Leaders that steps have waited for. Some lead too briefly for the monitor to see them.
    pub leaders: Vec<Leadership>,
}

pub(super) struct SeenMoment {
    /// Node that has got the vote or won the election.
    pub winner: Option<NodeId>,
}

impl MomentWatcher {
    pub fn new(status: &ClusterStatus, clock: &HistoryHandle) -> MomentWatcher {
        MomentWatcher {
            clock: clock.clone(),
            before: status.nodes.clone().into(),
            term: status.term,
            step: None,
            polls: JoinSet::new(),
            leaders: Vec::new(),
        }
    }

    pub fn count_from(&mut self, status: &ClusterStatus) {
        self.before = status.nodes.clone().into();
        self.term = status.term;
    }

    /// Watches for the moment of the `next` step, and returns it once.
    pub fn poll(&mut self, next: Option<(usize, &Step)>) -> Option<SeenMoment> {
        let Some((index, Condition::Moment(moment))) =
            next.map(|(index, step)| (index, step.trigger.condition))
        else {
            self.polls.abort_all();
            return None;
        };
        if self.step.replace(index) != Some(index) {
            self.polls = JoinSet::new();
            for node in self.before.iter() {
                self.polls.spawn_local(watch(node.clone(), moment, self.term));
            }
        }
        let report = self.polls.try_join_next()?.ok()?;
        self.polls = JoinSet::new();
        let winner = match moment {
            Moment::Vote => report.voted_for,
            Moment::NewLeader => {
                self.term = report.term;
                let leader = Some(report.node);
                self.leaders.push(Leadership {
                    since: self.clock.now(),
                    leader,
                    term: self.term.0,
                });
                leader
            }
            Moment::SnapshotInstall => None,
        };
        Some(SeenMoment { winner })
    }
}

/// Returns the node's first report that shows the moment.
async fn watch(before: NodeState, moment: Moment, term: Term) -> NodeStatus {
    let installed = before.report.as_ref().map_or(0, |report| report.snapshots_installed);
    let shows_moment = |report: &NodeStatus| match moment {
        Moment::Vote => report.term > term && report.voted_for.is_some_and(|id| id != report.node),
        Moment::NewLeader => report.term > term && report.role == Role::Leader,
        Moment::SnapshotInstall => report.snapshots_installed > installed,
    };
    let poll = async || -> Result<NodeStatus, ControlError> {
        let client = NodeClient::connect(before.node, &before.control).await?;
        loop {
            let report = client.status(STATUS_TIMEOUT).await?;
            if shows_moment(&report) {
                return Ok(report);
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    loop {
        match poll().await {
            Ok(report) => return report,
            Err(_) => sleep(RECONNECT_DELAY).await,
        }
    }
}
