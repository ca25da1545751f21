//! The leader of the cluster, as the nodes' reports show it.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::launch::leader_timeout;
use crate::nodes::Nodes;
use crate::refusal::Refusal;
use kvraft_chaos::{ClusterProgress, ClusterView};
use kvraft_control::{EventKind, NodeStatus, Role, State};
use kvraft_text::unix_millis;
use kvraft_types::{NodeId, Term};

pub struct Leadership {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    pub leader: Cell<Option<NodeId>>,
    pub term: Cell<Term>,
}

impl Leadership {
    /// Determines the leader: of the responding nodes that report to be leader, the one with the
    /// latest term. Reports of other nodes do not count: followers name a killed leader until they
    /// elect the next one, and by then it may be running again as a follower.
    pub fn update_leader(&self) {
        if !self.cluster.config().consensus.capabilities().stable_leader {
            return self.update_proposer();
        }
        let answers =
            |id| matches!(self.nodes.state_of(id), Some(State::Running | State::Stopping));
        let reports = self.nodes.reports().filter(|report| answers(report.node));
        let best = reports.map(|it| (it.role == Role::Leader, it.term, it.node)).max();
        let leader = best.and_then(|(leads, _, node)| leads.then_some(node));
        let leader = leader.or_else(|| self.unseen_leader());
        let term = best.map_or(self.term.get(), |(_, term, _)| term);
        let before = (self.leader.replace(leader), self.term.replace(term));
        if before == (leader, term) {
            return;
        }
        if leader.is_some() {
            self.cluster.metrics.leader_changed();
            self.cluster.record(leader, EventKind::LeaderChanged, format!("leads in term {term}"));
        } else if before.0.is_some() {
            self.cluster.record(before.0, EventKind::LeaderLost, "no longer leads");
        }
        self.cluster.mark_dirty();
    }

    /// Returns a leader that cannot be reached from here, if a read has proved that it leads.
    fn unseen_leader(&self) -> Option<NodeId> {
        self.cluster.remote.as_ref().filter(|remote| remote.has_served_read.get())?;
        let is_running = |id| self.nodes.state_of(id) == Some(State::Running);
        let reports = self.nodes.reports().filter(|report| is_running(report.node));
        let newest = reports.filter_map(|report| Some((report.term, report.leader?))).max();
        newest.map(|(_, leader)| leader).filter(|leader| !is_running(*leader))
    }

    /// Notes the running node that proposes next, which takes the place of the leader. An idle
    /// cluster may wait for one that is down. Changes of the proposer are no events.
    fn update_proposer(&self) {
        let running = self.nodes.in_state(State::Running);
        let reports: Vec<_> = running.into_iter().filter_map(|id| self.nodes.report(id)).collect();
        let Some(newest) = reports.iter().max_by_key(|report| report.term) else {
            return self.leader.set(None);
        };
        let next = reports.iter().find(|report| Some(report.node) >= newest.leader);
        self.leader.set(next.or(reports.first()).map(|report| report.node));
        self.term.set(newest.term);
    }

    /// Returns the leader. A pause counts at once, although only the next poll updates the leader.
    pub fn current(&self) -> Option<NodeId> {
        self.leader.get().filter(|id| self.nodes.state_of(*id) != Some(State::Paused))
    }

    /// Returns the maximum wait for a leader.
    pub fn timeout(&self) -> Duration {
        leader_timeout(&self.cluster.config().timings, &self.nodes.election_timeouts())
    }

    pub async fn known_leader(&self) -> Result<NodeId, Refusal> {
        let timeout = self.timeout();
        self.cluster.updates.wait_until(timeout, || self.current().is_some()).await;
        self.current().ok_or(Refusal::NoLeader { waited: timeout })
    }

    /// Records a leader that the regular polling has not seen yet, so that the next request for the
    /// leader uses it.
    pub fn record_leader_status(&self, status: &NodeStatus) {
        self.nodes.update(status.node, |node| node.report = Some((status.clone(), unix_millis())));
        self.update_leader();
    }

    /// Returns the nodes, the voters and the leader.
    pub fn view(&self) -> ClusterView {
        ClusterView { progress: self.progress(), ..self.status_before_judgement().view() }
    }

    /// Returns the latest known term, leader and commit index.
    pub fn progress(&self) -> ClusterProgress {
        let commit_index = self.nodes.reports().map(|it| it.commit_index).max().unwrap_or_default();
        let starts = self.cluster.state().chaos.starts;
        ClusterProgress { term: self.term.get(), leader: self.leader.get(), commit_index, starts }
    }
}
