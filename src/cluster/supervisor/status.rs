//! The supervisor as its clients, probes and the console see it.

use std::rc::Rc;

use super::daemon::Supervisor;
use crate::console::{ClientPort, Reply, Traffic};
use crate::diagnosis::remedy::Store;
use kvraft_chaos::client::ClientFault;
use kvraft_chaos::{Fault, FaultId, Injection};
use kvraft_config::{Address, ClusterConfig, PeerEndpoint};
use kvraft_control::{
    Action, ClusterStatus, ControlRefusal, EndedFault, Event, HealResult, InjectionResult,
    Throughput,
};
use kvraft_host::observe::{ProbeSource, TlsMetrics};
use kvraft_net::tls::cluster_credentials;
use kvraft_types::NodeId;

impl Supervisor {
    /// Returns the status of the cluster, with its health.
    pub fn status(&self) -> ClusterStatus {
        let mut status = self.leadership.status();
        status.foreground = self.foreground;
        status.since_millis = self.since_millis;
        status
    }
}

/// Supervisor as the HTTP server sees it.
pub(super) struct SupervisorProbe(pub Rc<Supervisor>, pub TlsMetrics);

impl ProbeSource for SupervisorProbe {
    fn refresh(&self) {
        let status = self.0.status();
        let cluster = &self.0.cluster;
        cluster.metrics.refresh(&status, &cluster.state().chaos.shown());
        cluster.metrics.refresh_health(&status.health);
        cluster.metrics.refresh_clients(cluster.state().clients.active());
        // The remedy is for a cluster of this machine.
        if cluster.remote.is_none() {
            let is_etcd = !cluster.engine.has_native_api();
            let mut running = status.nodes.iter().filter(|node| node.pid.is_some());
            let member = running.find_map(|node| node.grpc);
            let store = if is_etcd { Store::LocalEtcd(member) } else { Store::Kvraft };
            cluster.metrics.refresh_diagnosis(&status, store);
        }
        self.1.refresh();
    }

    fn ready(&self) -> Result<(), String> {
        let health = self.0.status().health;
        if health.is_ready { Ok(()) } else { Err(health.describe_problems()) }
    }
}

impl crate::console::Backend for Supervisor {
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
        let status = self.leadership.status_before_judgement();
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
