//! Status of the cluster, as the supervisor reports it to clients, probes and the console.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::daemon::Supervisor;
use super::nodes::SupervisedNode;
use super::state::StateFile;
use kvraft_chaos::client::ClientFault;
use kvraft_chaos::{Fault, FaultId, Injection};
use kvraft_config::{Address, ClusterConfig, PeerEndpoint};
use kvraft_console::{ClientPort, Reply, Traffic};
use kvraft_control::health::{judge_remote, judge_with_faults};
use kvraft_control::{
    Action, ClusterStatus, ControlRefusal, EndedFault, Event, HealResult, InjectionResult,
    NodeState, Retired, State, Throughput,
};
use kvraft_net::tls::cluster_credentials;
use kvraft_observe::{ProbeSource, TlsMetrics, VERSION};
use kvraft_types::NodeId;

impl Supervisor {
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

    fn status_before_judgement(&self) -> ClusterStatus {
        let state = self.cluster.state();
        // Operators must notice a drill by its effects.
        let visible = || state.chaos.active().filter(|fault| !fault.blind);
        let ids = visible().map(|fault| fault.id);
        let faults = BTreeSet::from_iter(ids.chain(state.clients.active().map(|it| it.id))).len();
        let table = self.nodes.table.borrow();
        let mut status = ClusterStatus::new(self.cluster.config().id, state.http);
        status.name = self.cluster.config().name.to_string();
        status.directory = self.cluster.directory.path().to_owned();
        status.transport = self.cluster.config().transport;
        status.durability = self.cluster.config().durability;
        status.supervisor_pid = std::process::id();
        status.leader = self.leadership.current();
        status.term = self.leadership.term.get();
        status.foreground = self.foreground;
        status.since_millis = self.since_millis;
        status.nodes = table.iter().filter_map(|(id, node)| self.node_state(*id, node)).collect();
        status.retired = retired(&state);
        status.faults = faults.try_into().unwrap_or(u32::MAX);
        status.slow = self.cluster.config().timings.slow;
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
        node_state.intent = record.intent;
        node_state.progress = node.progress.clone();
        let reports: Vec<_> = self.nodes.reports().collect();
        let reports: Vec<_> = reports.iter().map(|report| &**report).collect();
        self.cluster.engine.complete_state(&mut node_state, &reports);
        Some(node_state)
    }
}

/// Returns the removed nodes.
fn retired(state: &StateFile) -> Vec<Retired> {
    let retired = |(id, record): (&NodeId, &super::state::NodeRecord)| {
        let retirement = record.retired.as_ref()?;
        let (since_millis, purged) = (retirement.since_millis, retirement.purged);
        Some(Retired { node: *id, since_millis, purged })
    };
    state.nodes.iter().filter_map(retired).collect()
}

/// Supervisor as the HTTP server sees it.
pub(super) struct SupervisorProbe(pub Rc<Supervisor>, pub TlsMetrics);

impl ProbeSource for SupervisorProbe {
    fn refresh(&self) {
        let status = self.0.status();
        self.0.cluster.metrics.refresh(&status, &self.0.cluster.state().chaos.shown());
        self.0.cluster.metrics.refresh_health(&status.health);
        self.0.cluster.metrics.refresh_clients(self.0.cluster.state().clients.active());
        self.1.refresh();
    }

    fn ready(&self) -> Result<(), String> {
        let health = self.0.status().health;
        if health.is_ready { Ok(()) } else { Err(health.describe_problems()) }
    }
}

impl kvraft_console::Backend for Supervisor {
    fn config(&self) -> Rc<ClusterConfig> {
        self.cluster.config()
    }

    fn status(&self) -> ClusterStatus {
        Supervisor::status(self)
    }

    fn foreign_engine(&self, status: &ClusterStatus) -> Option<String> {
        self.cluster.engine.foreign_label(status)
    }

    fn client_port(&self, node: NodeId) -> Result<ClientPort, ControlRefusal> {
        let status = self.status_before_judgement();
        let state = status.node(node).ok_or_else(|| format!("there is no node {node}"))?;
        if let Some(remote) = &self.cluster.remote {
            let place = remote.place(node)?.endpoint.place();
            return Ok(ClientPort::Native { place, tls: remote.options.tls.clone() });
        }
        // Another program may have taken the port of a node that is down.
        if state.pid.is_none() {
            return Err(format!("node {node} is not running").into());
        }
        if !self.cluster.engine.has_native_api() {
            let address = state.grpc.ok_or_else(|| format!("node {node} serves no clients"))?;
            return Ok(ClientPort::Grpc(address));
        }
        let tls = match state.client {
            Address::Tcp(_) => cluster_credentials(&self.cluster.directory),
            Address::Unix(_) => Ok(None),
        };
        let place = PeerEndpoint::Address(state.client.clone());
        Ok(ClientPort::Native { place, tls: tls.map_err(|error| error.to_string())? })
    }

    fn faults(&self) -> (Vec<Fault>, Vec<EndedFault>) {
        (self.cluster.state().chaos.shown(), self.faults.ended.borrow().clone().into())
    }

    fn client_faults(&self) -> Vec<ClientFault> {
        self.cluster.state().clients.active().cloned().collect()
    }

    fn throughput(&self) -> Vec<Throughput> {
        self.throughput.borrow().after(0)
    }

    fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    fn events_before(&self, sequence: u64, limit: usize) -> Vec<Event> {
        self.cluster.events.borrow().before(sequence, limit)
    }

    fn events_after(&self, sequence: u64, limit: usize) -> Vec<Event> {
        self.cluster.events.borrow().after(sequence, limit)
    }

    fn updates(&self) -> tokio::sync::watch::Receiver<()> {
        self.cluster.updates.subscribe()
    }

    fn act(&self, node: NodeId, action: Action, yes: bool) -> Reply<'_, NodeId> {
        Box::pin(async move { Ok(self.act_for_operator(Some(node), action, yes).await?) })
    }

    fn inject(&self, injection: Injection, yes: bool) -> Reply<'_, InjectionResult> {
        Box::pin(async move { Ok(self.faults.inject(injection, yes).await?) })
    }

    fn heal(&self, faults: Vec<FaultId>) -> Reply<'_, HealResult> {
        Box::pin(async move { Ok(self.faults.heal(&faults).await?) })
    }
}
