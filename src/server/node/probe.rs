//! The node as its HTTP server sees it.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use super::audit_files::AuditFiles;
use super::condition::ConditionMonitor;
use super::hosting::{KnownHosts, ReadinessCheck};
use super::metrics::{self, NodeMetrics};
use super::peer_server::PeerServer;
use super::peers::Peers;
use super::status::NodeView;
use super::{auth_metrics, client_memory, etcd_metrics, host_metrics, link_metrics, watch_metrics};
use kvraft_access::AccessControl;
use kvraft_grpc::CallMetrics;
use kvraft_grpc::watch::Hub;
use kvraft_net::memory_budget::MemoryBudget;
use kvraft_observe::{ProbeSource, Registry, TlsMetrics};
use kvraft_peer::WireFormat;
use kvraft_rpc::ServerCounters;
use kvraft_storage::Disk;

/// Data sources of `/metrics` and `/ready`.
pub(crate) struct NodeProbe<C: WireFormat, D: Disk> {
    pub view: Rc<NodeView<C, D>>,
    pub readiness: ReadinessCheck,
    pub condition: Rc<ConditionMonitor<C, D>>,
    pub registry: Rc<Registry>,
    pub metrics: Rc<NodeMetrics>,
    pub calls: Rc<CallMetrics>,
    pub peers: Rc<RefCell<Peers<C>>>,
    pub peer_server: Rc<PeerServer<C>>,
    pub hub: Rc<Hub>,
    pub budget: Arc<MemoryBudget>,
    pub tls_metrics: TlsMetrics,
    pub access: Arc<AccessControl>,
    pub audit: Arc<AuditFiles>,
    pub hosts: Rc<KnownHosts>,
    pub sockets: Vec<(&'static str, Rc<ServerCounters>)>,
}

impl<C: WireFormat, D: Disk> ProbeSource for NodeProbe<C, D> {
    fn refresh(&self) {
        let registry = &*self.registry;
        let status = self.view.status();
        let config = &self.view.config;
        metrics::report_consensus(registry, &status, C::FAULT_MODEL, self.ready().is_ok());
        metrics::report_storage(registry, &status);
        metrics::report_state(registry, &status);
        self.metrics.report(registry);
        self.metrics.etcd.report(registry, config.node, &status, config.quota.bytes());
        etcd_metrics::report_round_trips(registry, &self.metrics.delivery);
        self.calls.report(registry);
        let peers = self.peers.borrow();
        link_metrics::report_progress(registry, &peers, &status, self.view.clock.now());
        link_metrics::report_traffic(registry, &peers, &self.peer_server, &status);
        link_metrics::report_faults(registry, &peers);
        for (name, counters) in &self.sockets {
            link_metrics::report_socket(registry, name, counters);
        }
        watch_metrics::report(registry, &self.hub.figures());
        host_metrics::report(registry, &self.hosts);
        client_memory::report(registry, &self.budget);
        self.condition.report_metrics(registry);
        self.tls_metrics.refresh();
        let is_enabled = self.view.replica.borrow().with_state(|state| state.auth().is_enabled());
        auth_metrics::report(registry, &self.access, &self.audit, is_enabled == Some(true));
    }

    fn ready(&self) -> Result<(), String> {
        (self.readiness)()?;
        match self.condition.obstacle() {
            Some(obstacle) => Err(format!("this node cannot serve its clients: {obstacle}")),
            None => Ok(()),
        }
    }
}
