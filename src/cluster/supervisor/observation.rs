//! Status of the cluster, from the supervisor's records and the nodes' latest reports.

use std::collections::BTreeSet;

use crate::leadership::Leadership;
use crate::nodes::SupervisedNode;
use crate::state::{NodeRecord, StateFile};
use kvraft_config::Address;
use kvraft_control::health::{judge_remote, judge_with_faults};
use kvraft_control::{ClusterStatus, NodeState, Retired, State};
use kvraft_host::observe::VERSION;
use kvraft_types::NodeId;

impl Leadership {
    /// Returns the status of the cluster, with its health.
    pub fn status(&self) -> ClusterStatus {
        self.cluster.reload_config();
        let mut status = self.status_before_judgement();
        status.health = match &self.cluster.remote {
            Some(remote) => judge_remote(&status, remote.has_served_read.get()),
            None => judge_with_faults(&status),
        };
        status.ready = status.health.is_ready;
        status
    }

    pub fn status_before_judgement(&self) -> ClusterStatus {
        let state = self.cluster.state();
        // Operators must notice a drill by its effects.
        let visible = || state.chaos.active().filter(|fault| !fault.blind);
        let ids = visible().map(|fault| fault.id);
        let faults =
            BTreeSet::from_iter(ids.chain(state.clients.active().map(|fault| fault.id))).len();
        let table = self.nodes.table.borrow();
        let mut status = ClusterStatus::new(self.cluster.config().id, state.http);
        status.name = self.cluster.config().name.to_string();
        status.directory = self.cluster.directory.path().to_owned();
        status.transport = self.cluster.config().transport;
        status.durability = self.cluster.config().durability;
        status.supervisor_pid = std::process::id();
        status.leader = self.current();
        status.term = self.term.get();
        status.nodes = table.iter().filter_map(|(id, node)| self.node_state(*id, node)).collect();
        status.retired = retired(&state);
        status.faults = faults.try_into().unwrap_or(u32::MAX);
        status.slow = self.cluster.config().timings.slow;
        status.network = state.chaos.network.clone();
        status.build = VERSION.to_owned();
        status.active_faults = visible().cloned().collect();
        let without_data = table.iter().filter(|(_, node)| node.has_lost_data);
        status.without_data = without_data.map(|(id, _)| *id).collect();
        status
    }

    fn node_state(&self, id: NodeId, node: &SupervisedNode) -> Option<NodeState> {
        let state = self.cluster.state();
        let record = state.nodes.get(&id)?;
        let node_directory = self.cluster.directory.node(id);
        let (lifecycle, remote) = (&node.lifecycle, self.cluster.remote.as_ref());
        let reported_pid = remote.and(node.report.as_ref()).map(|(report, _)| report.pid);
        let remote_problem = remote.filter(|_| lifecycle.state() != State::Running);
        let remote_problem = remote_problem.and_then(|cluster| cluster.problem(id));
        let control = Address::Unix(node_directory.socket("control"));
        let mut node_state =
            NodeState::new(id, record.client.clone(), record.peer.clone(), control, record.http);
        node_state.state = lifecycle.state();
        node_state.pid = node.process.as_ref().map(|process| process.pid()).or(reported_pid);
        node_state.since_millis = node.since_millis;
        node_state.restarts = lifecycle.restarts();
        node_state.last_exit = lifecycle.last_exit().map(str::to_owned);
        node_state.grpc = record.grpc;
        node_state.log = node_directory.log_file();
        node_state.adopted = node.adopted;
        node_state.next_start_millis =
            lifecycle.next_start().map(|start| self.nodes.unix_millis_of(start));
        node_state.problem = remote_problem.or(lifecycle.problem().map(str::to_owned));
        node_state.report = node.report.clone().map(|(report, _)| report);
        node_state.report_millis = node.report.as_ref().map(|(_, at)| *at);
        node_state.intent = self.nodes.standing(id);
        node_state.progress = node.progress.clone();
        let reports: Vec<_> = self.nodes.reports().collect();
        let reports: Vec<_> = reports.iter().map(|report| &**report).collect();
        self.cluster.engine.complete_state(&mut node_state, &reports);
        Some(node_state)
    }
}

/// Returns the removed nodes.
fn retired(state: &StateFile) -> Vec<Retired> {
    let retired = |(id, record): (&NodeId, &NodeRecord)| {
        let retirement = record.retired.as_ref()?;
        let (since_millis, purged) = (retirement.since_millis, retirement.purged);
        Some(Retired { node: *id, since_millis, purged })
    };
    state.nodes.iter().filter_map(retired).collect()
}
