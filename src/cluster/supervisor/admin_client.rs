//! Admin requests to the leader, and waiting for their effect.
//!
//! A request may reach a node that is not the leader, or that loses leadership while it carries out
//! the request. The response is then "refused", which means no effect, or "unknown": the change may
//! take effect at once, later or never.
//!
//! So the supervisor does not rely on responses. It pursues a [`MembershipGoal`] and repeats these
//! steps:
//!
//! 1. Read the leader's configuration.
//! 2. If the goal is reached there and committed, stop. It does not matter who made the change.
//! 3. If no other change is under way, send the request. Continue with step 1 whatever the response
//!    is.
//!
//! Sending a request twice is harmless: the second one is refused or changes nothing. Ids are never
//! reused, so the id of a removed node cannot refer to a new one.
//!
//! *Committed*: a configuration takes effect when it is appended, and can be lost if its leader is
//! deposed. It counts as committed once the same leader, in the same term, has committed every
//! entry that it had when the configuration was read.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant as TokioInstant;

use super::cluster::Cluster;
use super::engine::RefusedChange;
use super::events::ClusterEvent;
use super::leadership::Leadership;
use super::nodes::Nodes;
use super::refusal::Refusal;
use kvraft_config::Address;
use kvraft_consensus::MembershipChange;
use kvraft_control::{
    ControlError, LeaderTransfer, NodeClient, NodeStatus, Role, SnapshotResult, State,
};
use kvraft_protocol::{AdminRequest, AdminResult};
use kvraft_types::NodeId;

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polling interval while waiting for a new leader. The reported time without a leader is only this
/// precise.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Timeout of a status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout of one request. A request may be sent several times.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Delay after a refusal.
const RETRY_DELAY: Duration = Duration::from_millis(100);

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

/// Intended membership of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MembershipGoal {
    /// The node receives the log, with or without a vote.
    Member { node: NodeId, address: Address },
    /// The node has a vote.
    Voter { node: NodeId },
    /// The node is not a member.
    Gone { node: NodeId },
}

impl MembershipGoal {
    /// True if the goal is reached in the latest configuration of `leader`.
    fn holds(&self, leader: &NodeStatus) -> bool {
        leader.outgoing.is_empty()
            && match self {
                MembershipGoal::Member { node, .. } => leader.is_member(*node),
                MembershipGoal::Voter { node } => leader.voters.contains(node),
                MembershipGoal::Gone { node } => !leader.is_member(*node),
            }
    }

    fn request(&self) -> AdminRequest {
        let change = match self {
            MembershipGoal::Member { node, address } => {
                MembershipChange::AddLearner { node: *node, address: address.to_string() }
            }
            MembershipGoal::Voter { node } => MembershipChange::Promote { node: *node },
            MembershipGoal::Gone { node } => MembershipChange::Remove { node: *node },
        };
        AdminRequest::ChangeMembership { changes: vec![change] }
    }
}

fn attempt_timeout(deadline: TokioInstant) -> Duration {
    time_left(deadline).min(ADMIN_TIMEOUT)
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
        let id = self.leadership.current()?;
        let status = self.fetch_status(id, STATUS_TIMEOUT).await.ok()?;
        (status.role == Role::Leader).then_some(status)
    }

    /// Waits for a leader.
    pub async fn wait_for_leader(&self, deadline: TokioInstant) -> Result<NodeStatus, GoalError> {
        loop {
            if let Some(view) = self.leader_status().await {
                return Ok(view);
            }
            if TokioInstant::now() >= deadline {
                return Err(GoalError::Unfinished("there is no leader".into()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Sends a request to `node`.
    async fn send(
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

    /// Waits until the node of `view` has committed every entry that it had in `view`, still as the
    /// leader of the same term. Returns its status then, or `None` if it lost leadership or the
    /// time is up.
    pub async fn wait_for_commit(
        &self,
        view: &NodeStatus,
        deadline: TokioInstant,
    ) -> Option<NodeStatus> {
        loop {
            match self.fetch_status(view.node, STATUS_TIMEOUT).await {
                Ok(now) if now.term != view.term || now.role != Role::Leader => return None,
                Ok(now) if now.commit_index >= view.last_index => return Some(now),
                _ if TokioInstant::now() >= deadline => return None,
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Sends requests until `goal` is reached. Passes the reason for each delay to `on_delay`.
    pub async fn reach_goal(
        &self,
        goal: &MembershipGoal,
        deadline: TokioInstant,
        on_delay: impl Fn(&str),
    ) -> Result<NodeStatus, GoalError> {
        let mut missing = "there is no leader".to_owned();
        let mut first_refusal = None;
        loop {
            if TokioInstant::now() >= deadline {
                return Err(GoalError::Unfinished(missing));
            }
            self.cluster.check_up()?;
            let Some(view) = self.leader_status().await else {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            };
            if goal.holds(&view) {
                if let Some(now) = self.wait_for_commit(&view, deadline).await {
                    // The next request for the members must include the change.
                    self.leadership.record_leader_status(&now);
                    return Ok(view);
                }
                missing = format!("node {}, the leader, has not committed the change", view.node);
                continue;
            }
            if !view.outgoing.is_empty() {
                missing = "another membership change is in progress".into();
                on_delay(&missing);
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            match self.send(view.node, &goal.request(), attempt_timeout(deadline)).await {
                Ok(AdminResult::Done(_)) => {}
                Ok(AdminResult::Refused { message, .. }) => {
                    let lasted = first_refusal.get_or_insert_with(TokioInstant::now).elapsed();
                    self.check_refusal(goal, &view, &message, lasted)?;
                    missing = message;
                    on_delay(&missing);
                    tokio::time::sleep(RETRY_DELAY.min(time_left(deadline))).await;
                }
                Ok(AdminResult::Unknown(why)) => {
                    missing = format!(
                        "node {}, the leader, has not finished the change: {why}",
                        view.node
                    );
                }
                Err(ControlError::Refused(denial)) => return Err(Refusal::passed(denial).into()),
                Err(error) => {
                    missing = error.to_string();
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
        }
    }

    /// Fails if the leader will go on refusing `goal` until an operator acts.
    fn check_refusal(
        &self,
        goal: &MembershipGoal,
        leader: &NodeStatus,
        message: &str,
        lasted: Duration,
    ) -> Result<(), GoalError> {
        let runs = |id| matches!(self.nodes.state_of(id), Some(State::Running | State::Starting));
        let follows = |id| self.nodes.report(id).is_some_and(|it| it.leader == Some(leader.node));
        let voters = || leader.voters.iter().copied();
        let cut_off = voters().filter(|id| runs(*id) && !follows(*id));
        let refused = RefusedChange {
            message,
            is_addition: matches!(goal, MembershipGoal::Member { .. }),
            lasted,
            voters: leader.voters.len(),
            down: voters().filter(|id| !runs(*id)).map(|id| id.to_string()).collect(),
            cut_off: cut_off.map(|id| id.to_string()).collect(),
            learners: leader.learners.iter().map(NodeId::to_string).collect(),
        };
        let advice = self.cluster.engine.explain_lasting_refusal(&refused);
        advice.map_or(Ok(()), |advice| Err(Refusal::Passed(advice).into()))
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
        if to == Some(first.node) {
            let NodeStatus { node, term, .. } = first;
            return Ok(LeaderTransfer { from: node, to: node, term, took_millis: 0 });
        }
        self.check_transfer_target(to, &first)?;
        let began = TokioInstant::now();
        let mut view = first.clone();
        let mut missing = String::new();
        loop {
            let response = self
                .send(view.node, &AdminRequest::Transfer { to }, attempt_timeout(deadline))
                .await;
            let refused = match response {
                Ok(AdminResult::Done(_)) => false,
                Ok(AdminResult::Unknown(why)) => {
                    missing = why;
                    false
                }
                Ok(AdminResult::Refused { message, .. }) => {
                    missing = message;
                    true
                }
                Err(ControlError::Refused(denial)) => return Err(Refusal::passed(denial).into()),
                Err(error) => {
                    missing = error.to_string();
                    true
                }
            };
            // After a refusal, the leader may still have changed. Otherwise a change is imminent.
            let time_limit = if refused { RETRY_DELAY } else { STATUS_TIMEOUT };
            let next =
                self.next_leader(&view, deadline.min(TokioInstant::now() + time_limit)).await;
            if let Some(next) = next {
                if to.is_none_or(|to| to == next.node) {
                    return Ok(self.record_transfer(first.node, &next, began.elapsed()));
                }
                view = next;
            }
            if TokioInstant::now() >= deadline {
                let whom = to.map_or_else(|| "another node".to_owned(), |to| format!("node {to}"));
                let why = format!("node {} still leads instead of {whom}: {missing}", view.node);
                return Err(GoalError::Unfinished(why));
            }
            view = self.wait_for_leader(deadline).await?;
            if to == Some(view.node) {
                return Ok(self.record_transfer(first.node, &view, began.elapsed()));
            }
        }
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

    /// Waits for a leader of a later term than that of `before`.
    async fn next_leader(&self, before: &NodeStatus, deadline: TokioInstant) -> Option<NodeStatus> {
        loop {
            for voter in &before.voters {
                match self.fetch_status(*voter, STATUS_TIMEOUT).await {
                    Ok(now) if now.role == Role::Leader && now.term > before.term => {
                        return Some(now);
                    }
                    _ => {}
                }
            }
            if TokioInstant::now() >= deadline {
                return None;
            }
            tokio::time::sleep(FAST_POLL_INTERVAL).await;
        }
    }

    fn record_transfer(&self, from: NodeId, to: &NodeStatus, took: Duration) -> LeaderTransfer {
        let took_millis = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        self.leadership.record_leader_status(to);
        let transfer = LeaderTransfer { from, to: to.node, term: to.term, took_millis };
        self.cluster.record_event(Some(to.node), ClusterEvent::LeadershipTransferred(&transfer));
        transfer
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
                self.cluster
                    .record_event(Some(id), ClusterEvent::SnapshotTaken { report: &message });
            }
            taken.push(SnapshotResult { node: id, done, message });
        }
        taken.sort_by_key(|result| result.node);
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::leader;

    #[test]
    fn a_goal_holds_only_once_the_change_is_over() {
        let node = NodeId(4);
        let member = MembershipGoal::Member { node, address: "unix:/4".parse().unwrap() };
        let (voter, gone) = (MembershipGoal::Voter { node }, MembershipGoal::Gone { node });
        let learns = leader(&[1, 2, 3], &[4], &[]);
        assert_eq!([&member, &voter, &gone].map(|it| it.holds(&learns)), [true, false, false]);
        let joint = leader(&[1, 2, 3, 4], &[], &[1, 2, 3]);
        assert_eq!([&member, &voter, &gone].map(|it| it.holds(&joint)), [false; 3]);
        let votes = leader(&[1, 2, 3, 4], &[], &[]);
        assert_eq!([&member, &voter, &gone].map(|it| it.holds(&votes)), [true, true, false]);
        let leaving = leader(&[1, 2, 3], &[], &[1, 2, 3, 4]);
        assert!(!gone.holds(&leaving));
        assert!(gone.holds(&leader(&[1, 2, 3], &[], &[])));
    }
}
