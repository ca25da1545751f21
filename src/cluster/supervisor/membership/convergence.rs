//! The supervisor follows the members in the log, whoever has changed them and whenever that
//! commits. It starts and promotes the nodes that were added, and retires those that were removed.
//!
//! # Whose word counts
//! A retirement cannot be undone, and a node's list of members may be wrong:
//!
//! - A follower may be behind, or may have lost the end of its log. So only a leader is asked.
//! - A leader's newest configuration is lost if the leader is deposed. So it must be committed.
//! - A deposed leader may not know of a new member. So a quorum must follow it.
//! - A node may lie. But such a cluster has fixed members, so there is nothing to follow.

use std::fs;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant as TokioInstant;

use super::Membership;
use crate::admin_client::GoalError;
use crate::launch::removal;
use crate::node_actions::remove_sockets;
use crate::state::Retirement;
use kvraft_config::{TlsMode, ignore_not_found};
use kvraft_control::{EventKind, MembershipIntent, NodeStatus};
use kvraft_core_api::MembershipChange;
use kvraft_core_api::roster::{MemberRole, Roster};
use kvraft_kv::protocol::AdminRequest;
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Interval between two attempts to follow the log.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

impl Membership {
    /// Follows the log whenever the nodes differ from it. Runs forever.
    pub async fn converge(self: Rc<Self>) {
        loop {
            self.cluster.updates.wait_for(|| self.differs_from_log()).await;
            let deadline = TokioInstant::now() + self.leadership.timeout();
            if let Some(leader) = self.admin.leader_status().await
                && leader.outgoing.is_empty()
                && self.admin.wait_for_commit(&leader, deadline).await
                && self.is_followed(&leader)
                && self.record_committed(&leader)
                // A request in progress may be starting or stopping a node.
                && let Ok(_turn) = self.lock.try_lock()
            {
                for id in self.nodes.ids() {
                    if let Err(error) = self.follow(id, &leader).await {
                        tracing::warn!(node = %id, ?error, "cannot stop a removed node");
                    }
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    fn differs_from_log(&self) -> bool {
        let committed = self.committed.borrow().as_ref().map(NodeStatus::configuration);
        let is_member = |id| self.nodes.standing(id) == MembershipIntent::Member;
        self.cluster.config().consensus.capabilities().membership_changes
            && (committed != Some(self.nodes.members.borrow().configuration())
                || !self.nodes.ids().into_iter().all(is_member))
    }

    /// True if a quorum has last reported to follow `leader`.
    fn is_followed(&self, leader: &NodeStatus) -> bool {
        let model = self.cluster.config().fault_model();
        Roster::new(model, &leader.configuration(), |_| None).is_quorum(|member| {
            let report = self.nodes.report(member.node);
            report.is_some_and(|own| (own.term, own.leader) == (leader.term, Some(leader.node)))
        })
    }

    /// Records the committed members of `leader`. Returns false if later ones are known.
    pub(super) fn record_committed(&self, leader: &NodeStatus) -> bool {
        let before = self.committed.borrow().clone().unwrap_or_else(|| leader.clone());
        if (leader.term, leader.commit_index) < (before.term, before.commit_index) {
            return false;
        }
        let is_first = self.committed.replace(Some(leader.clone())).is_none();
        for id in self.nodes.ids().into_iter().filter(|_| self.cluster.remote.is_none()) {
            // A request may add a node before the first status is recorded.
            let is_new =
                self.nodes.get(id).is_some_and(|node| node.joins_as.is_some() && node.start == 0);
            if leader.is_member(id) && (!before.is_member(id) || is_first && is_new) {
                self.cluster.record(Some(id), EventKind::MemberAdded, "as a learner");
            }
            if leader.voters.contains(&id) && !before.voters.contains(&id) {
                self.cluster.record(Some(id), EventKind::MemberPromoted, "now a voter");
            }
        }
        true
    }

    /// Takes the next step for node `id`, according to the committed members of `leader`.
    async fn follow(&self, id: NodeId, leader: &NodeStatus) -> Result<(), GoalError> {
        let Some((joins_as, starts)) = self.nodes.get(id).map(|node| (node.joins_as, node.start))
        else {
            return Ok(());
        };
        let has_run = self.cluster.state().nodes.get(&id).is_some_and(|record| record.initialised);
        let is_ready = self.nodes.report(id).is_some_and(|report| report.ready);
        // An etcd may have added the node while another one was being stopped.
        let is_still_leaving = self.nodes.standing(id) == MembershipIntent::Leaving;
        match joins_as {
            _ if self.cluster.check_up().is_err() => {}
            _ if self.nodes.is_removed(id, leader) && is_still_leaving => {
                self.retire(id, "").await?;
            }
            _ if !leader.is_member(id) => {}
            _ if !has_run && starts == 0 => self.nodes.transition(id, |node, _| node.up()),
            // etcd's log has no entry that makes the leader promote a learner.
            Some(MemberRole::Voter) if is_ready && !leader.voters.contains(&id) => {
                let changes = vec![MembershipChange::Promote { node: id }];
                let request = AdminRequest::ChangeMembership { changes };
                let _ = self.admin.send(leader.node, &request, RETRY_INTERVAL).await;
            }
            Some(_) if is_ready => drop(self.nodes.update(id, |node| node.joins_as = None)),
            _ => {}
        }
        Ok(())
    }

    /// Stops the process of a node that is no member, and removes the node from the state.
    /// `detail` goes into the event.
    pub(super) async fn retire(&self, id: NodeId, detail: &str) -> Result<(), GoalError> {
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
        self.cluster.record(Some(id), EventKind::MemberRemoved, detail);
        self.cluster.save().await;
        Ok(())
    }

    /// Deletes the data of a retired node, if there is any.
    pub(super) async fn purge_data(&self, id: NodeId) -> Result<(), GoalError> {
        let retired = self.cluster.state().nodes.get(&id).and_then(|node| node.retired.clone());
        let Some(retired) = retired.filter(|retired| !retired.purged) else { return Ok(()) };
        let path = self.cluster.directory.node(id).path().to_owned();
        if let Err(error) = removal::remove(&path, None) {
            let path = path.display();
            let why = format!("node {id} was removed, but its data remains in {path}: {error}");
            return Err(GoalError::Unfinished(why));
        }
        let purged = Some(Retirement { purged: true, ..retired });
        self.cluster.update_record(id, |record| record.retired = purged);
        self.cluster.save().await;
        Ok(())
    }

    /// Removes every trace of a node that the cluster has refused to add. No member has ever known
    /// its id, so the next node may have it.
    pub(super) async fn discard(&self, id: NodeId) -> Result<(), GoalError> {
        self.retire(id, "the cluster refused to add it").await?;
        self.purge_data(id).await?;
        self.cluster.state_mut().nodes.remove(&id);
        self.cluster.claim_ports();
        self.cluster.save().await;
        Ok(())
    }
}
