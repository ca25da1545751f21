//! The node as its HTTP server sees it.

use std::cell::RefCell;
use std::rc::Rc;

use super::auth_metrics::AuthMetrics;
use super::client_memory::MemoryMetrics;
use super::condition::ConditionMonitor;
use super::host_metrics::HostMetrics;
use super::hosting::ReadinessCheck;
use super::metric_set::MetricSources;
use super::metrics::NodeMetrics;
use super::peer_server::PeerServer;
use super::peers::Peers;
use super::status::NodeView;
use super::watch_metrics::WatchMetrics;
use kvraft_config::quota::Quota;
use kvraft_grpc::watch::Hub;
use kvraft_observe::{ProbeSource, TlsMetrics};
use kvraft_peer::WireFormat;
use kvraft_rpc::ServerCounters;
use kvraft_storage::Disk;

/// Data sources of `/metrics` and `/ready`.
pub(crate) struct NodeProbe<C: WireFormat, D: Disk> {
    pub view: Rc<NodeView<C, D>>,
    pub readiness: ReadinessCheck,
    pub condition: Rc<ConditionMonitor<C, D>>,
    pub metrics: Rc<NodeMetrics>,
    pub peers: Rc<RefCell<Peers<C>>>,
    pub peer_server: Rc<PeerServer<C>>,
    pub hub: Rc<Hub>,
    pub watch_metrics: WatchMetrics,
    pub memory_metrics: MemoryMetrics,
    pub tls_metrics: TlsMetrics,
    pub auth_metrics: AuthMetrics,
    pub host_metrics: HostMetrics,
    pub sockets: Vec<(&'static str, Rc<ServerCounters>)>,
}

impl<C: WireFormat, D: Disk> ProbeSource for NodeProbe<C, D> {
    fn refresh(&self) {
        let status = self.view.status();
        self.metrics.refresh(&MetricSources {
            now: self.view.clock.now(),
            ready: self.ready().is_ok(),
            status: &status,
            quota: match self.view.config.quota {
                Quota::Bytes(bytes) => Some(bytes),
                Quota::Off => None,
            },
            peers: &self.peers.borrow(),
            received: &self.peer_server.received(),
            refused_batches: self.peer_server.refused(),
            sockets: &self.sockets,
        });
        self.watch_metrics.refresh(&self.hub.figures());
        self.memory_metrics.refresh();
        self.condition.refresh_metrics();
        self.host_metrics.refresh();
        self.tls_metrics.refresh();
        let is_enabled = self.view.replica.borrow().with_state(|it| it.auth().is_enabled());
        self.auth_metrics.refresh(is_enabled == Some(true));
    }

    fn ready(&self) -> Result<(), String> {
        (self.readiness)()?;
        match self.condition.obstacle() {
            Some(obstacle) => Err(format!("this node cannot serve its clients: {obstacle}")),
            None => Ok(()),
        }
    }
}
