//! Admin requests to the leader, and waiting for their effect.
//!
//! A request may reach a node that is not the leader, or that loses leadership while it carries out
//! the request. The response is then "refused", which means no effect, or "unknown": the change may
//! take effect at once, later or never.
//!
//! So the supervisor does not rely on responses. It [pursues](AdminClient::pursue) a goal: it reads
//! the leader's status, and sends the request again until that status shows the effect. It does not
//! matter who has caused it.
//!
//! Sending a request twice is harmless: the second one is refused or changes nothing. Ids are never
//! reused, so the id of a removed node cannot refer to a new one.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant as TokioInstant;

use super::cluster::Cluster;
use super::engine::RefusedChange;
use super::leadership::Leadership;
use super::nodes::Nodes;
use super::refusal::Refusal;
use kvraft_control::{
    ControlError, EventKind, LeaderTransfer, NodeClient, NodeStatus, Role, SnapshotResult, State,
};
use kvraft_core_api::MembershipChange;
use kvraft_kv::protocol::{AdminRequest, AdminResult};
use kvraft_types::NodeId;

/// Interval between two looks at the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Timeout of a status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout of one request. A request may be sent several times.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Delay after an unknown result. A leader accepts no writes during each attempt of a transfer.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Reason why a goal was not reached.
#[derive(Debug)]
pub(super) enum GoalError {
    /// The request is impossible in the current state.
    Refused(Refusal),
    /// The request did not finish in time. The text names what is missing.
    Unfinished(String),
}

impl From<Refusal> for GoalError {
    fn from(why: Refusal) -> GoalError {
        GoalError::Refused(why)
    }
}

impl GoalError {
    /// Puts `what` in front of the reason why a request did not finish.
    pub(super) fn during(self, what: &str) -> GoalError {
        match self {
            GoalError::Unfinished(why) => GoalError::Unfinished(format!("{what}: {why}")),
            refused => refused,
        }
    }
}

/// Next step towards a goal.
pub(super) enum Step {
    Done,
    /// Wait, for this reason.
    Wait(String),
    Send(AdminRequest),
}

/// Returns the time left until `deadline`.
pub(super) fn time_left(deadline: TokioInstant) -> Duration {
    deadline.saturating_duration_since(TokioInstant::now())
}

pub struct AdminClient {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    pub leadership: Rc<Leadership>,
}

impl AdminClient {
    /// Connects to a node for admin requests.
    async fn connect(&self, id: NodeId) -> Result<Rc<NodeClient>, ControlError> {
        match self.cluster.remote.as_ref() {
            Some(cluster) => cluster.admin(id).await,
            None => NodeClient::connect(id, &self.cluster.control_address(id)).await.map(Rc::new),
        }
    }

    /// Requests the current status of a node.
    pub async fn fetch_status(
        &self,
        id: NodeId,
        time_limit: Duration,
    ) -> Result<NodeStatus, ControlError> {
        self.connect(id).await?.status(time_limit).await
    }

    /// Returns the leader's current status, or `None` if there is no leader.
    pub async fn leader_status(&self) -> Option<NodeStatus> {
        let mut status =
            self.fetch_status(self.leadership.current()?, STATUS_TIMEOUT).await.ok()?;
        // A former leader names its successor before the next poll finds it.
        if status.role != Role::Leader {
            status = self.fetch_status(status.leader?, STATUS_TIMEOUT).await.ok()?;
        }
        (status.role == Role::Leader).then_some(status)
    }

    pub async fn wait_for_leader(&self, deadline: TokioInstant) -> Result<NodeStatus, GoalError> {
        self.pursue(deadline, async |_| Step::Done, |_| {}).await
    }

    /// Sends a request to `node`.
    pub async fn send(
        &self,
        node: NodeId,
        request: &AdminRequest,
        time_limit: Duration,
    ) -> Result<AdminResult, ControlError> {
        match self.connect(node).await?.order(request, time_limit).await {
            Err(error @ (ControlError::Broken { .. } | ControlError::Timeout { .. })) => {
                Ok(AdminResult::Unknown(error.to_string()))
            }
            other => other,
        }
    }

    /// Waits until `leader` has committed all entries of this status, and with them its members.
    /// Returns false if the time is up, or if its term ends: the next leader may remove them.
    pub async fn wait_for_commit(&self, leader: &NodeStatus, deadline: TokioInstant) -> bool {
        loop {
            match self.fetch_status(leader.node, STATUS_TIMEOUT).await {
                Ok(now) if now.term != leader.term || now.role != Role::Leader => return false,
                Ok(now) if now.commit_index >= leader.last_index => {
                    // The next request for the members must include the change.
                    self.nodes.note_members(&now);
                    self.leadership.record_leader_status(&now);
                    return true;
                }
                _ if TokioInstant::now() >= deadline => return false,
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Takes the steps that `next` chooses for the leader's status, and returns the last status.
    /// Passes the reason for each delay to `on_delay`.
    pub async fn pursue(
        &self,
        deadline: TokioInstant,
        next: impl AsyncFn(&NodeStatus) -> Step,
        on_delay: impl Fn(&str),
    ) -> Result<NodeStatus, GoalError> {
        let mut missing = "there is no leader".to_owned();
        let mut first_refusal = None;
        while TokioInstant::now() < deadline {
            self.cluster.check_up()?;
            let known_leader = self.leadership.current();
            let mut delay = POLL_INTERVAL;
            if let Some(leader) = self.leader_status().await {
                missing = match next(&leader).await {
                    Step::Done => return Ok(leader),
                    Step::Wait(why) => why,
                    Step::Send(request) => {
                        let time_limit = time_left(deadline).min(ADMIN_TIMEOUT);
                        match self.send(leader.node, &request, time_limit).await {
                            Ok(AdminResult::Done(_)) => continue,
                            Ok(AdminResult::Refused { message, .. }) => {
                                let since = first_refusal.get_or_insert_with(TokioInstant::now);
                                self.check_refusal(&request, &message, since.elapsed())?;
                                message
                            }
                            Ok(AdminResult::Unknown(why)) => {
                                delay = RETRY_DELAY;
                                why
                            }
                            Err(ControlError::Refused(denial)) => Err(Refusal::OfNode(denial))?,
                            Err(error) => error.to_string(),
                        }
                    }
                };
                on_delay(&missing);
            }
            let has_new_leader = || self.leadership.current() != known_leader;
            self.cluster.updates.wait_until(delay.min(time_left(deadline)), has_new_leader).await;
        }
        Err(GoalError::Unfinished(missing))
    }

    /// Fails if the leader will go on refusing `request` until an operator acts.
    fn check_refusal(
        &self,
        request: &AdminRequest,
        message: &str,
        lasted: Duration,
    ) -> Result<(), Refusal> {
        let AdminRequest::ChangeMembership { changes } = request else { return Ok(()) };
        let refused = RefusedChange {
            message,
            is_addition: matches!(changes[..], [MembershipChange::AddLearner { .. }, ..]),
            lasted,
            roster: &self.leadership.status().roster(),
            name: &|node| node.to_string(),
        };
        let advice = self.cluster.engine.explain_lasting_refusal(&refused);
        advice.map_or(Ok(()), |advice| Err(Refusal::Passed(advice)))
    }

    /// Transfers leadership to `to`, or to the most up-to-date follower.
    pub async fn transfer(
        &self,
        to: Option<NodeId>,
        timeout: Duration,
    ) -> Result<LeaderTransfer, GoalError> {
        if !self.cluster.config().consensus.capabilities().stable_leader {
            return Err(Refusal::NoStableLeader.into());
        }
        let deadline = TokioInstant::now() + timeout;
        let first = self.wait_for_leader(deadline).await?;
        let from = first.node;
        if to == Some(from) {
            return Ok(LeaderTransfer { from, to: from, term: first.term, took_millis: 0 });
        }
        self.check_transfer_target(to, &first)?;
        let began = TokioInstant::now();
        let next = async |leader: &NodeStatus| {
            let is_done = to.map_or(leader.node != from, |to| leader.node == to);
            if is_done { Step::Done } else { Step::Send(AdminRequest::Transfer { to }) }
        };
        let whom = to.map_or_else(|| "another node".to_owned(), |to| format!("node {to}"));
        let leader = self.pursue(deadline, next, |_| {}).await;
        let leader = leader.map_err(|error| error.during(&format!("{whom} does not lead yet")))?;
        let took_millis = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.leadership.record_leader_status(&leader);
        let detail = format!("from node {from}, in {took_millis} ms, term {}", leader.term);
        self.cluster.record(Some(leader.node), EventKind::LeadershipTransferred, detail);
        Ok(LeaderTransfer { from, to: leader.node, term: leader.term, took_millis })
    }

    /// Checks whether `to` could take over from `leader`.
    fn check_transfer_target(
        &self,
        to: Option<NodeId>,
        leader: &NodeStatus,
    ) -> Result<(), GoalError> {
        let refuse = |why| Err(GoalError::Refused(why));
        let Some(to) = to else {
            return match leader.voters.iter().any(|voter| *voter != leader.node) {
                true => Ok(()),
                false => refuse(Refusal::OnlyVoter(leader.node)),
            };
        };
        match self.nodes.state_of(to).ok_or_else(|| self.cluster.no_such_node(to))? {
            _ if !leader.voters.contains(&to) => refuse(Refusal::NoVote(to)),
            State::Running => Ok(()),
            state => refuse(Refusal::CannotLead { node: to, state }),
        }
    }

    /// Takes snapshots on one node after the other, so that never all nodes are busy with it. The
    /// leader comes last, and no node follows one that may still be at work.
    pub async fn take_snapshots(
        &self,
        node: Option<NodeId>,
        timeout: Duration,
    ) -> Result<Vec<SnapshotResult>, GoalError> {
        let deadline = TokioInstant::now() + timeout;
        let mut pending = match node {
            Some(id) => match self.nodes.state_of(id) {
                Some(State::Running) => [id].into(),
                Some(state) => return Err(Refusal::NotRunning { node: id, state }.into()),
                None => return Err(GoalError::Refused(self.cluster.no_such_node(id))),
            },
            None => self.nodes.in_state(State::Running),
        };
        if pending.is_empty() {
            return Err(Refusal::NoneRunning.into());
        }
        let mut taken = Vec::new();
        let leads = |id: &NodeId| self.leadership.leader.get() == Some(*id);
        while let Some(id) = pending.iter().copied().min_by_key(leads) {
            pending.remove(&id);
            let result = self.send(id, &AdminRequest::TakeSnapshot, time_left(deadline)).await;
            let (done, message) = match result {
                Ok(AdminResult::Done(message)) => (true, message),
                Ok(AdminResult::Refused { message, .. }) => (false, message),
                Ok(AdminResult::Unknown(message)) => {
                    let why = format!("not begun, because node {id} may still be at work");
                    let skip = |node| SnapshotResult { node, done: false, message: why.clone() };
                    taken.extend(std::mem::take(&mut pending).into_iter().map(skip));
                    (false, message)
                }
                Err(error) => (false, error.to_string()),
            };
            if done {
                self.cluster.record(Some(id), EventKind::SnapshotTaken, &message);
            }
            taken.push(SnapshotResult { node: id, done, message });
        }
        taken.sort_by_key(|result| result.node);
        Ok(taken)
    }
}
