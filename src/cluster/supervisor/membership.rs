//! Adding nodes to a running cluster, and removing them.
//!
//! Adding a member takes several steps in two places. The supervisor assigns an id, a directory and
//! ports and starts a process; the log then gets two changes of the configuration. The supervisor,
//! the leader or the client may fail at any point. An unfinished change must be visible, and
//! repeating the request must not repeat finished steps.
//!
//! # Design
//!
//! - The supervisor records the intended membership first ([`MembershipIntent`]) and then carries
//!   it out. The actual membership is in the log. The status shows both. A repeated request skips
//!   the steps that are already done.
//! - Ids are never reused. A node that failed to join keeps its id, and so does a removed node.
//!   Only a node that never ran, because the cluster refused to add it, is forgotten.
//! - A node joins as a learner with an empty log, so it does not affect the quorum. It gets a vote
//!   once it has caught up; the core refuses to promote it earlier.
//! - A removed node keeps running until the change is committed, because its vote may be needed for
//!   that.
//! - A removal is refused if the remaining voters would have no majority that runs and is
//!   connected. It could not be committed, and the cluster would be stuck.

mod retirement;

use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant as TokioInstant;

use super::admin_client::{AdminClient, GoalError, MembershipGoal, time_left};
use super::cluster::Cluster;
use super::engine::JoinOrder;
use super::events::{ClusterEvent, Removal};
use super::launch::assign_chosen_ports;
use super::leadership::Leadership;
use super::node_actions::START_TIMEOUT;
use super::nodes::{Nodes, SupervisedNode};
use super::quorum_loss::Availability;
use super::refusal::Refusal;
use super::tls::ClusterTls;
use kvraft_config::MAX_NODES;
use kvraft_control::{MembershipIntent, NodeStatus, State};
use kvraft_types::NodeId;

/// Maximum time for a leader that is being removed to transfer its leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Interval between checks of a node's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Progress message of a node. It is cleared when this is dropped.
struct ProgressMessage<'a> {
    nodes: &'a Nodes,
    node: NodeId,
}

impl ProgressMessage<'_> {
    fn report(&self, what: impl Into<String>) {
        self.set(Some(what.into()));
    }

    fn set(&self, what: Option<String>) {
        self.nodes.update(self.node, |node| node.progress = what);
        self.nodes.cluster.updates.notify();
    }
}

impl Drop for ProgressMessage<'_> {
    fn drop(&mut self) {
        self.set(None);
    }
}

pub struct Membership {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    pub tls: Rc<ClusterTls>,
    pub leadership: Rc<Leadership>,
    pub admin: Rc<AdminClient>,
    /// Changes run one at a time.
    pub lock: tokio::sync::Mutex<()>,
}

impl Membership {
    /// Waits until no other membership change is under way.
    async fn lock_membership(
        &self,
        deadline: TokioInstant,
    ) -> Result<tokio::sync::MutexGuard<'_, ()>, GoalError> {
        if !self.cluster.config().consensus.capabilities().membership_changes {
            return Err(Refusal::FixedMembers.into());
        }
        let turn = tokio::time::timeout_at(deadline, self.lock.lock()).await;
        turn.map_err(|_| Refusal::ChangeInProgress.into())
    }

    /// Adds a new node, or finishes adding `node`. Returns its id.
    pub async fn member_add(
        self: &Rc<Self>,
        node: Option<NodeId>,
        learner: bool,
        timeout: Duration,
    ) -> Result<NodeId, GoalError> {
        self.refuse_if_remote()?;
        let deadline = TokioInstant::now() + timeout;
        let _guard = self.lock_membership(deadline).await?;
        self.cluster.check_up()?;
        let id = match node {
            Some(id) => self.check_joining(id)?,
            None => self.find_or_create_joining_node(deadline).await?,
        };
        let progress = ProgressMessage { nodes: &self.nodes, node: id };
        let order = self.cluster.engine.join_order();
        if order == JoinOrder::AddFirst {
            // Until the node runs, the others know it by this file.
            let (config, directory) = (self.cluster.config(), &self.cluster.directory);
            let written = self.cluster.state().write_node_config(&config, directory, id);
            written.map_err(Refusal::passed)?;
        } else {
            self.start_joining_node(id, deadline, &progress).await?;
        }
        let address = self.cluster.state().nodes.get(&id).map(|record| record.peer.clone());
        let address = address.ok_or_else(|| GoalError::Refused(self.cluster.no_such_node(id)))?;
        progress.report("is being added as a learner");
        let goal = MembershipGoal::Member { node: id, address };
        let added = self.admin.reach_goal(&goal, deadline, |it| progress.report(it)).await;
        if self.is_refused(&added) && order == JoinOrder::AddFirst {
            self.discard(id).await?;
        }
        let view = added?;
        if order == JoinOrder::AddFirst {
            self.start_joining_node(id, deadline, &progress).await?;
        }
        if !view.voters.contains(&id) {
            self.cluster.record_event(Some(id), ClusterEvent::LearnerAdded);
            self.wait_until_caught_up(&view, id, deadline, &progress).await?;
            if !learner {
                self.promote(id, deadline, &progress).await?;
            }
        }
        self.set_membership_intent(id, MembershipIntent::Member).await;
        Ok(id)
    }

    /// Promotes a learner to a voter.
    pub async fn member_promote(
        self: &Rc<Self>,
        id: NodeId,
        timeout: Duration,
    ) -> Result<(), GoalError> {
        self.refuse_if_remote()?;
        let deadline = TokioInstant::now() + timeout;
        let _guard = self.lock_membership(deadline).await?;
        self.cluster.check_up()?;
        if self.nodes.state_of(id).is_none() {
            return Err(GoalError::Refused(self.cluster.no_such_node(id)));
        }
        let view = self.admin.wait_for_leader(deadline).await?;
        if view.voters.contains(&id) && view.outgoing.is_empty() {
            return Err(Refusal::AlreadyVoter(id).into());
        }
        if !view.is_member(id) {
            return Err(Refusal::NotYetMember(id).into());
        }
        let progress = ProgressMessage { nodes: &self.nodes, node: id };
        self.wait_until_caught_up(&view, id, deadline, &progress).await?;
        self.promote(id, deadline, &progress).await?;
        self.set_membership_intent(id, MembershipIntent::Member).await;
        Ok(())
    }

    async fn promote(
        self: &Rc<Self>,
        id: NodeId,
        deadline: TokioInstant,
        progress: &ProgressMessage<'_>,
    ) -> Result<(), GoalError> {
        progress.report("is being promoted to a voter");
        self.admin
            .reach_goal(&MembershipGoal::Voter { node: id }, deadline, |it| progress.report(it))
            .await?;
        self.cluster.record_event(Some(id), ClusterEvent::MemberPromoted);
        Ok(())
    }

    /// Removes a node and stops its process. `purge` deletes its data too.
    pub async fn member_remove(
        self: &Rc<Self>,
        id: NodeId,
        purge: bool,
        timeout: Duration,
    ) -> Result<(), GoalError> {
        let deadline = TokioInstant::now() + timeout;
        let _guard = self.lock_membership(deadline).await?;
        self.cluster.check_up()?;
        if self.nodes.state_of(id).is_none() {
            return self.purge_retired(id, purge).await;
        }
        let view = self.admin.wait_for_leader(deadline).await?;
        self.check_quorum_without(id, &view)?;
        let intent_before = self.intent(id);
        self.set_membership_intent(id, MembershipIntent::Leaving).await;
        let progress = ProgressMessage { nodes: &self.nodes, node: id };
        if view.node == id {
            progress.report("is transferring its leadership");
            // If the transfer fails, the cluster is without a leader for one election timeout. That
            // is acceptable.
            let time_limit = TRANSFER_TIMEOUT.min(time_left(deadline));
            let _ = self.admin.transfer(None, time_limit).await;
        }
        progress.report("is being removed");
        let goal = MembershipGoal::Gone { node: id };
        let removed = self.admin.reach_goal(&goal, deadline, |it| progress.report(it)).await;
        if let Some(intent) = intent_before.filter(|_| self.is_refused(&removed)) {
            self.set_membership_intent(id, intent).await;
        }
        removed?;
        if self.cluster.remote.is_some() {
            return Ok(());
        }
        progress.report("is stopping");
        self.retire(id).await?;
        if purge {
            self.purge_data(id)?;
        }
        let removal = if purge { Removal::WithData } else { Removal::KeepingData };
        self.cluster.record_event(Some(id), ClusterEvent::MemberRemoved(removal));
        self.cluster.wait_until_saved().await;
        Ok(())
    }

    /// True if the leader has refused a change. One that ends with the cluster may have happened.
    fn is_refused(&self, result: &Result<NodeStatus, GoalError>) -> bool {
        matches!(result, Err(GoalError::Refused(_))) && self.cluster.check_up().is_ok()
    }

    /// Checks that `id` is a node that has not finished joining.
    fn check_joining(&self, id: NodeId) -> Result<NodeId, GoalError> {
        Err(GoalError::Refused(match self.intent(id) {
            Some(MembershipIntent::Joining) => return Ok(id),
            Some(MembershipIntent::Leaving) => Refusal::BeingRemoved(id),
            Some(MembershipIntent::Member) => Refusal::AlreadyAdded(id),
            None => self.cluster.no_such_node(id),
        }))
    }

    /// Returns a node that has not finished joining, or creates a new one.
    async fn find_or_create_joining_node(
        self: &Rc<Self>,
        deadline: TokioInstant,
    ) -> Result<NodeId, GoalError> {
        let joins = |id: &NodeId| self.intent(*id) == Some(MembershipIntent::Joining);
        if let Some(id) = self.nodes.ids().into_iter().find(joins) {
            return Ok(id);
        }
        if self.nodes.table.borrow().len() >= MAX_NODES as usize {
            return Err(Refusal::TooManyNodes { limit: MAX_NODES }.into());
        }
        // Without a leader, the node could not join, so nothing is created.
        let view = self
            .admin
            .wait_for_leader(deadline.min(TokioInstant::now() + self.leadership.timeout()))
            .await?;
        // Clients of the etcd API can add members too. The supervisor's records do not contain
        // those.
        let members = [&view.voters, &view.learners, &view.outgoing].into_iter().flatten();
        let above = members.copied().max().unwrap_or_default().max(view.last_member);

        // A refusal must not use up the id.
        let mut state = self.cluster.state().clone();
        let id = state.reserve(&self.cluster.directory, above).map_err(Refusal::passed)?;
        assign_chosen_ports(&self.cluster.directory, &mut state, id)?;
        *self.cluster.state_mut() = state;
        let node = SupervisedNode::of(&self.cluster.state().nodes[&id], &self.cluster.config());
        self.nodes.table.borrow_mut().insert(id, node);
        self.cluster.record_event(Some(id), ClusterEvent::MemberJoining);
        // From here on the id is taken, even if the next steps fail.
        self.cluster.wait_until_saved().await;
        self.cluster.directory.node(id).create().map_err(Refusal::passed)?;

        Ok(id)
    }

    /// Starts a node that joins, and waits until it responds.
    async fn start_joining_node(
        self: &Rc<Self>,
        id: NodeId,
        deadline: TokioInstant,
        progress: &ProgressMessage<'_>,
    ) -> Result<(), GoalError> {
        progress.report("is starting");

        self.cluster.directory.node(id).create().map_err(Refusal::passed)?;
        let state = || self.nodes.state_of(id);
        if !state().is_some_and(State::is_alive) {
            self.nodes.transition(id, |node, _| node.up());
        }
        let settled = || matches!(state(), Some(State::Running | State::CrashLooping) | None);
        let time_limit = START_TIMEOUT.min(time_left(deadline));
        self.cluster.updates.wait_until(time_limit, settled).await;
        // A node that starts as a member refuses clients until it has announced itself. etcd
        // retries that only after seconds.
        let is_member = self.cluster.engine.join_order() == JoinOrder::AddFirst;
        let serves = || !is_member || self.nodes.report(id).is_some_and(|it| it.ready);
        self.cluster
            .updates
            .wait_until(time_left(deadline), || serves() || state() != Some(State::Running))
            .await;
        match state() {
            Some(State::Running) if serves() => Ok(()),
            Some(State::Running) => Err(GoalError::Unfinished(format!("node {id} is not ready"))),
            _ => Err(GoalError::Unfinished(format!("node {id} is {}", self.nodes.describe(id)))),
        }
    }

    fn intent(&self, id: NodeId) -> Option<MembershipIntent> {
        Some(self.cluster.state().nodes.get(&id).filter(|it| it.retired.is_none())?.intent)
    }

    /// Waits until `id` has every entry that the leader had in `view`.
    async fn wait_until_caught_up(
        &self,
        view: &NodeStatus,
        id: NodeId,
        deadline: TokioInstant,
        progress: &ProgressMessage<'_>,
    ) -> Result<(), GoalError> {
        let target = view.last_index;
        let mut missing = format!("node {id} has not caught up");
        loop {
            if let Some(now) = self.admin.leader_status().await
                && let Some(peer) = now.peers.iter().find(|peer| peer.node == id)
            {
                if peer.match_index >= target {
                    self.leadership.record_leader_status(&now);
                    return Ok(());
                }
                let (has, of) = (peer.match_index, now.last_index);
                progress.report(format!("is catching up: {has} of {of} entries ({})", peer.state));
                missing = format!("node {id} has caught up with {has} of {of} entries");
            }
            if TokioInstant::now() >= deadline {
                return Err(GoalError::Unfinished(missing));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks that the other voters have a majority without `id` that runs and is connected.
    fn check_quorum_without(&self, id: NodeId, view: &NodeStatus) -> Result<(), GoalError> {
        let rest: Vec<NodeId> = view.voters.iter().copied().filter(|it| *it != id).collect();
        if rest.is_empty() {
            return Err(Refusal::LastVoter(id).into());
        }
        if Availability::of(&self.leadership).with_voters(&rest).has_quorum() {
            return Ok(());
        }
        let voters = rest.len();
        let is_down = |id: &NodeId| self.nodes.state_of(*id) != Some(State::Running);
        let down: Vec<NodeId> = rest.into_iter().filter(is_down).collect();
        if self.cluster.config().fault_model().is_quorum(voters - down.len(), voters) {
            return Err(Refusal::RestCutOff { node: id, voters }.into());
        }
        Err(Refusal::RestDown { node: id, voters, down }.into())
    }

    /// Records the intended membership of a node.
    async fn set_membership_intent(&self, id: NodeId, intent: MembershipIntent) {
        self.cluster.update_record(id, |record| record.intent = intent);
        self.cluster.save().await;
    }

    /// Refuses to add or promote a member on other machines.
    pub fn refuse_if_remote(&self) -> Result<(), GoalError> {
        self.cluster.remote.as_ref().map_or(Ok(()), |_| Err(Refusal::RemoteJoin.into()))
    }
}
