//! The end of a node that is no member: its process, its files and its record.

use std::fs;
use std::rc::Rc;

use tokio::time::Instant as TokioInstant;

use super::Membership;
use crate::admin_client::GoalError;
use crate::events::{ClusterEvent, Removal};
use crate::launch::removal;
use crate::node_actions::remove_sockets;
use crate::state::Retirement;
use kvraft_config::{TlsMode, ignore_not_found};
use kvraft_control::{MembershipIntent, NodeStatus};
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

impl Membership {
    /// Looks for running nodes that are not members. A client of the etcd API may have removed
    /// them, and only the supervisor can stop them.
    pub fn detect_removed_nodes(self: &Rc<Self>, leader: &NodeStatus) {
        if !leader.outgoing.is_empty() {
            return;
        }
        let state = self.cluster.state();
        let removed = state.live().find(|(id, record)| {
            record.intent == MembershipIntent::Member
                && !leader.is_member(*id)
                && !self.cluster.engine.may_rejoin(&self.cluster.directory.node(*id))
        });
        if let Some((id, _)) = removed {
            tokio::task::spawn_local(self.clone().retire_removed(id));
        }
    }

    /// Stops a node that was removed from the configuration. Makes sure of the removal first: a
    /// majority of the voters must follow the leader that reported it, and the change must be
    /// committed.
    async fn retire_removed(self: Rc<Self>, id: NodeId) {
        // If another change is under way, that change handles the node.
        let Ok(_guard) = self.lock.try_lock() else { return };
        let Some(view) = self.admin.leader_status().await else { return };
        let followers = view
            .voters
            .iter()
            .filter_map(|id| self.nodes.report(*id))
            .filter(|it| it.term == view.term && it.leader == Some(view.node))
            .count();
        let is_followed =
            self.cluster.config().fault_model().is_quorum(followers, view.voters.len());
        let deadline = TokioInstant::now() + self.leadership.timeout();
        if !is_followed
            || !view.outgoing.is_empty()
            || view.is_member(id)
            || self.intent(id) != Some(MembershipIntent::Member)
            || self.admin.wait_for_commit(&view, deadline).await.is_none()
        {
            return;
        }
        self.set_membership_intent(id, MembershipIntent::Leaving).await;
        self.cluster.record_event(Some(id), ClusterEvent::MemberRemoved(Removal::ByEtcdClient));
        if let Err(unmet) = self.retire(id).await {
            tracing::warn!(node = %id, ?unmet, "cannot stop a removed node");
        }
    }

    /// Stops the process of a removed node and removes the node from the state.
    pub(super) async fn retire(self: &Rc<Self>, id: NodeId) -> Result<(), GoalError> {
        let grace = self.cluster.config().supervisor.stop_grace();
        for stopped in self.nodes.stop_all(&[id], grace).await {
            if self.nodes.process(id).is_some() {
                return Err(GoalError::Unfinished(format!("node {id} is {}", stopped.how)));
            }
        }
        let node_directory = self.cluster.directory.node(id);
        remove_sockets(&node_directory);
        // Commands that search the directory for the cluster's nodes must not find this one.
        let retired = node_directory.path().join("retired.toml");
        if let Err(error) = ignore_not_found(fs::rename(node_directory.node_toml(), &retired)) {
            tracing::warn!(%error, "cannot write {}", retired.display());
        }
        self.nodes.table.borrow_mut().remove(&id);
        let retired = Some(Retirement { since_millis: unix_millis(), purged: false });
        self.cluster.update_record(id, |record| (record.process, record.retired) = (None, retired));
        if self.tls.settings.get().mode != TlsMode::Off {
            // This revokes the node's certificate.
            self.tls.provide_certificates().await;
        }
        self.leadership.update_leader();
        self.cluster.save().await;
        Ok(())
    }

    /// Handles the removal of a node that was removed before. Only its data may be left.
    pub(super) async fn purge_retired(&self, id: NodeId, purge: bool) -> Result<(), GoalError> {
        let retired = self.cluster.state().nodes.get(&id).and_then(|it| it.retired.clone());
        match retired {
            Some(retired) if purge && !retired.purged => {
                self.purge_data(id)?;
                self.cluster.wait_until_saved().await;
                Ok(())
            }
            Some(_) => Ok(()),
            None => Err(GoalError::Refused(self.cluster.no_such_node(id))),
        }
    }

    pub(super) fn purge_data(&self, id: NodeId) -> Result<(), GoalError> {
        let path = self.cluster.directory.node(id).path().to_owned();
        if let Err(error) = removal::remove(&path, None) {
            let path = path.display();
            let why = format!("node {id} was removed, but its data remains in {path}: {error}");
            return Err(GoalError::Unfinished(why));
        }
        self.cluster.update_record(id, |it| it.retired.iter_mut().for_each(|it| it.purged = true));
        self.cluster.mark_dirty();
        Ok(())
    }

    /// Removes every trace of a node that the cluster has refused to add. No member has ever known
    /// its id, so the next node may have it.
    pub(super) async fn discard(self: &Rc<Self>, id: NodeId) -> Result<(), GoalError> {
        self.retire(id).await?;
        self.purge_data(id)?;
        self.cluster.state_mut().nodes.remove(&id);
        self.cluster.claim_ports();
        self.cluster.record_event(Some(id), ClusterEvent::MemberRemoved(Removal::NeverAdded));
        self.cluster.wait_until_saved().await;
        Ok(())
    }
}
