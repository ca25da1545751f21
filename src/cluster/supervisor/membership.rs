//! The operator's requests to add, promote and remove nodes.
//!
//! A change takes steps in two places: the supervisor has the node's directory, ports and process,
//! and the log has its membership. The supervisor, the leader or the client may fail at any point.
//!
//! # Design
//!
//! - Only the log says who the members are. A request asks the leader for a change, and waits. If
//!   it gives up, the supervisor still [follows](convergence) whatever the log decides.
//! - A repeated request skips the steps that are already done.
//! - Ids are never reused. A node that failed to join keeps its id, and so does a removed node.
//!   Only a node that never ran, because the cluster refused to add it, is forgotten.
//! - A node joins as a learner, so it does not affect the quorum. It starts as a member, and gets a
//!   vote once it has caught up.
//! - A removed node keeps running until the change is committed, because its vote may be needed for
//!   that.
//! - The leader refuses a change that the voters could not commit. The supervisor checks a removal
//!   too, because it knows of faults and full disks, and etcd counts every member that it hears.

mod convergence;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant as TokioInstant;

use super::admin_client::{AdminClient, GoalError, Step, time_left};
use super::cluster::Cluster;
use super::launch::assign_chosen_ports;
use super::leadership::Leadership;
use super::node_actions::START_TIMEOUT;
use super::nodes::{Nodes, SupervisedNode};
use super::refusal::Refusal;
use super::tls::ClusterTls;
use kvraft_config::{MAX_NODES, Region, Regions};
use kvraft_control::{EventKind, MembershipIntent, NodeStatus, State};
use kvraft_core_api::MembershipChange::{self, AddLearner, Promote, Remove};
use kvraft_core_api::roster::{Absence, Change, MemberRole};
use kvraft_kv::protocol::AdminRequest;
use kvraft_types::NodeId;

/// Maximum time for a leader that is being removed to transfer its leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Request in progress for one node. The status shows it until this is dropped.
struct Request<'a> {
    nodes: &'a Nodes,
    node: NodeId,
    deadline: TokioInstant,
}

impl Request<'_> {
    fn report(&self, progress: &str) {
        self.nodes.update(self.node, |node| node.progress = Some(progress.to_owned()));
        self.nodes.cluster.updates.notify();
    }
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        self.nodes.update(self.node, |node| (node.progress, node.is_leaving) = (None, false));
        self.nodes.cluster.updates.notify();
    }
}

fn send(changes: Vec<MembershipChange>) -> Step {
    Step::Send(AdminRequest::ChangeMembership { changes })
}

pub struct Membership {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    pub tls: Rc<ClusterTls>,
    pub leadership: Rc<Leadership>,
    pub admin: Rc<AdminClient>,
    /// Changes run one at a time.
    pub lock: Mutex<()>,
    /// Latest status of a leader whose members are known to be committed.
    pub committed: RefCell<Option<NodeStatus>>,
}

impl Membership {
    /// Waits until no other membership change is under way.
    async fn take_turn(&self, deadline: TokioInstant) -> Result<MutexGuard<'_, ()>, Refusal> {
        if !self.cluster.config().consensus.capabilities().membership_changes {
            return Err(Refusal::FixedMembers);
        }
        let turn = tokio::time::timeout_at(deadline, self.lock.lock()).await;
        self.cluster.check_up()?;
        turn.map_err(|_| Refusal::ChangeInProgress)
    }

    /// Adds a new node, or finishes adding `node`. Returns its id.
    pub async fn member_add(
        &self,
        node: Option<NodeId>,
        region: Option<Region>,
        learner: bool,
        timeout: Duration,
    ) -> Result<NodeId, GoalError> {
        self.refuse_if_remote()?;
        if let Some(region) = region {
            Regions::check(self.cluster.config().regions.as_ref(), region)
                .map_err(Refusal::Passed)?;
        }
        let deadline = TokioInstant::now() + timeout;
        let _turn = self.take_turn(deadline).await?;
        let joins = |id: &NodeId| self.nodes.standing(*id) == MembershipIntent::Joining;
        let id = match node.or_else(|| self.nodes.ids().into_iter().find(joins)) {
            Some(id) if self.nodes.state_of(id).is_none() => Err(self.cluster.no_such_node(id))?,
            Some(id) => id,
            None => self.create_node(region, deadline).await?,
        };
        match self.nodes.standing(id) {
            MembershipIntent::Leaving => return Err(Refusal::BeingRemoved(id).into()),
            MembershipIntent::Member if learner => return Err(Refusal::AlreadyAdded(id).into()),
            _ => {}
        }
        let role = if learner { MemberRole::Learner } else { MemberRole::Voter };
        if !self.nodes.members.borrow().voters.contains(&id) {
            self.nodes.update(id, |node| node.joins_as = Some(role));
        }
        let request = Request { nodes: &self.nodes, node: id, deadline };
        let leader = self.add_to_log(&request, role).await?;
        self.start(&request).await?;
        self.catch_up(&request, &leader, role).await?;
        Ok(id)
    }

    /// Promotes a learner to a voter.
    pub async fn member_promote(&self, id: NodeId, timeout: Duration) -> Result<(), GoalError> {
        self.refuse_if_remote()?;
        let deadline = TokioInstant::now() + timeout;
        let _turn = self.take_turn(deadline).await?;
        if !self.exists(id) {
            return Err(self.cluster.no_such_node(id).into());
        }
        let leader = self.admin.wait_for_leader(deadline).await?;
        if leader.voters.contains(&id) && leader.outgoing.is_empty() {
            return Err(Refusal::AlreadyVoter(id).into());
        }
        if !leader.is_member(id) {
            return Err(Refusal::NotYetMember(id).into());
        }
        let request = Request { nodes: &self.nodes, node: id, deadline };
        self.catch_up(&request, &leader, MemberRole::Voter).await
    }

    /// Removes a node and stops its process. `purge` deletes its data too.
    pub async fn member_remove(
        &self,
        id: NodeId,
        purge: bool,
        timeout: Duration,
    ) -> Result<(), GoalError> {
        let deadline = TokioInstant::now() + timeout;
        let _turn = self.take_turn(deadline).await?;
        if self.exists(id) {
            self.remove(&Request { nodes: &self.nodes, node: id, deadline }).await?;
        } else if !self.cluster.state().nodes.contains_key(&id) {
            return Err(self.cluster.no_such_node(id).into());
        }
        if purge && self.cluster.remote.is_none() {
            self.purge_data(id).await?;
        }
        Ok(())
    }

    /// True if `id` is a node of this supervisor, or a member that somebody else runs.
    fn exists(&self, id: NodeId) -> bool {
        self.nodes.state_of(id).is_some() || self.nodes.members.borrow().is_member(id)
    }

    /// Takes the steps that `next` chooses, until the leader has committed members for which none
    /// is left. `activity` continues "node 3".
    async fn reach(
        &self,
        request: &Request<'_>,
        activity: &str,
        next: impl Fn(&NodeStatus) -> Step,
    ) -> Result<NodeStatus, GoalError> {
        request.report(activity);
        let step = async |leader: &NodeStatus| match next(leader) {
            _ if !leader.outgoing.is_empty() => Step::Wait("the voters are changing".to_owned()),
            Step::Done if !self.admin.wait_for_commit(leader, request.deadline).await => {
                Step::Wait(format!("node {}, the leader, has not committed that", leader.node))
            }
            step => step,
        };
        let on_delay = |why: &str| request.report(&format!("{activity}: {why}"));
        let leader = self.admin.pursue(request.deadline, step, on_delay).await;
        let what = format!("node {} {activity}", request.node);
        let leader = leader.map_err(|error| error.during(&what))?;
        self.record_committed(&leader);
        Ok(leader)
    }

    /// Creates the record of a new node.
    async fn create_node(
        &self,
        region: Option<Region>,
        deadline: TokioInstant,
    ) -> Result<NodeId, GoalError> {
        if self.nodes.table.borrow().len() >= MAX_NODES as usize {
            return Err(Refusal::TooManyNodes { limit: MAX_NODES }.into());
        }
        // Without a leader, the node could not join, so nothing is created.
        let deadline = deadline.min(TokioInstant::now() + self.leadership.timeout());
        let leader = self.admin.wait_for_leader(deadline).await?;
        // Clients of the etcd API can add members too, of which the supervisor has no record.
        let members = leader.configuration().members();
        let above = members.last().copied().unwrap_or_default().max(leader.last_member);

        // A refusal must not use up the id.
        let mut state = self.cluster.state().clone();
        let id = state.reserve(&self.cluster.directory, above).map_err(Refusal::passed)?;
        assign_chosen_ports(&self.cluster.directory, &mut state, id)?;
        state.chaos.network.nodes.extend(region.map(|region| (id, region)));
        *self.cluster.state_mut() = state;
        let node = SupervisedNode::of(&self.cluster.state().nodes[&id], &self.cluster.config());
        self.nodes.table.borrow_mut().insert(id, node);
        self.cluster.record(Some(id), EventKind::MemberJoining, "a new node");
        // From here on the id is taken, even if the next steps fail.
        self.cluster.wait_until_saved().await;
        Ok(id)
    }

    /// Makes a node a learner, which is to get `role`. Returns the status of the leader.
    async fn add_to_log(
        &self,
        request: &Request<'_>,
        role: MemberRole,
    ) -> Result<NodeStatus, GoalError> {
        let node = request.node;
        let directory = &self.cluster.directory;
        directory.node(node).create().map_err(Refusal::passed)?;
        // Until the node runs, the members of an etcd know it by this file.
        let written =
            self.cluster.state().write_node_config(&self.cluster.config(), directory, node);
        written.map_err(Refusal::passed)?;
        let record = self.cluster.state().nodes[&node].clone();
        let mut changes = vec![AddLearner { node, address: record.peer.to_string() }];
        changes.extend((role == MemberRole::Voter).then_some(Promote { node }));
        let next = |leader: &NodeStatus| {
            if leader.is_member(node) { Step::Done } else { send(changes.clone()) }
        };
        let added = self.reach(request, "is being added as a learner", next).await;
        // A request that ends with the cluster may have had an effect.
        let is_refused =
            matches!(added, Err(GoalError::Refused(_))) && self.cluster.check_up().is_ok();
        if is_refused && !record.initialised {
            self.discard(node).await?;
        }
        added
    }

    /// Starts a new member, and waits until it responds.
    async fn start(&self, request: &Request<'_>) -> Result<(), GoalError> {
        let id = request.node;
        request.report("is starting");
        let state = || self.nodes.state_of(id);
        if !state().is_some_and(State::is_alive) {
            self.nodes.transition(id, |node, _| node.up());
        }
        let is_settled = || matches!(state(), Some(State::Running | State::CrashLooping) | None);
        let time_limit = START_TIMEOUT.min(time_left(request.deadline));
        self.cluster.updates.wait_until(time_limit, is_settled).await;
        match state() {
            Some(State::Running) => Ok(()),
            _ => Err(GoalError::Unfinished(format!("node {id} is {}", self.nodes.describe(id)))),
        }
    }

    /// Waits until a learner serves clients and has the entries of `first`, and gives it `role`.
    async fn catch_up(
        &self,
        request: &Request<'_>,
        first: &NodeStatus,
        role: MemberRole,
    ) -> Result<(), GoalError> {
        let node = request.node;
        let next = |leader: &NodeStatus| {
            let peer = leader.peers.iter().find(|peer| peer.node == node);
            let matched = peer.map(|peer| peer.match_index).unwrap_or_default();
            if leader.node != node && matched < first.last_index {
                Step::Wait(format!("it has {matched} of {} entries", leader.last_index))
            } else if self.nodes.report(node).is_some_and(|report| !report.ready) {
                Step::Wait("it is not ready".to_owned())
            } else if role == MemberRole::Voter && !leader.voters.contains(&node) {
                send(vec![Promote { node }])
            } else {
                Step::Done
            }
        };
        self.reach(request, "is catching up", next).await?;
        self.nodes.update(node, |node| node.joins_as = None);
        Ok(())
    }

    async fn remove(&self, request: &Request<'_>) -> Result<(), GoalError> {
        let node = request.node;
        let leader = self.admin.wait_for_leader(request.deadline).await?;
        self.check_quorum_without(node, &leader)?;
        self.nodes.update(node, |node| node.is_leaving = true);
        if leader.node == node {
            request.report("is transferring its leadership");
            // If the transfer fails, the cluster is without a leader for one election timeout. That
            // is acceptable.
            let time_limit = TRANSFER_TIMEOUT.min(time_left(request.deadline));
            let _ = self.admin.transfer(None, time_limit).await;
        }
        let next = |leader: &NodeStatus| {
            if leader.is_member(node) { send(vec![Remove { node }]) } else { Step::Done }
        };
        self.reach(request, "is being removed", next).await?;
        if self.cluster.remote.is_none() && self.nodes.state_of(node).is_some() {
            request.report("is stopping");
            self.retire(node, "").await?;
        }
        Ok(())
    }

    /// Checks that the voters that count can commit the removal of `node`.
    fn check_quorum_without(&self, node: NodeId, leader: &NodeStatus) -> Result<(), Refusal> {
        if leader.voters == [node] {
            return Err(Refusal::LastVoter(node));
        }
        // The leader knows better whether a member has caught up in the meantime.
        let roster = self.leadership.status().roster().after_return(Absence::is_passing);
        if !leader.voters.contains(&node) || roster.survives([Change::Remove(node)]) {
            return Ok(());
        }
        if roster.after_return(|_| true).survives([Change::Remove(node)]) {
            return Err(Refusal::RestAbsent(roster.absent_voters().copied().collect()));
        }
        Err(Refusal::RestCutOff { node, voters: leader.voters.len() - 1 })
    }

    /// Refuses to add or promote a member on other machines.
    fn refuse_if_remote(&self) -> Result<(), Refusal> {
        self.cluster.remote.as_ref().map_or(Ok(()), |_| Err(Refusal::RemoteJoin))
    }
}
