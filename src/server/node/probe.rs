//! The node as its HTTP server sees it.

use std::rc::Rc;

use super::condition::ConditionMonitor;
use super::hosting::KnownHosts;
use super::node_parts::NodeParts;
use super::{
    auth_metrics, client_memory, etcd_metrics, host_metrics, link_metrics, metrics, watch_metrics,
};
use crate::peer::WireFormat;
use kvraft_host::observe::{ProbeSource, TlsMetrics};
use kvraft_rpc::ServerCounters;
use kvraft_storage::Disk;

/// Data sources of `/metrics` and `/ready`.
pub(crate) struct NodeProbe<C: WireFormat, D: Disk> {
    pub node: Rc<NodeParts<C, D>>,
    pub condition: Rc<ConditionMonitor<C, D>>,
    pub tls_metrics: TlsMetrics,
    pub hosts: Rc<KnownHosts>,
    pub sockets: Vec<(&'static str, Rc<ServerCounters>)>,
}

impl<C: WireFormat, D: Disk> ProbeSource for NodeProbe<C, D> {
    fn refresh(&self) {
        let node = &*self.node;
        let NodeParts { registry, config, view, .. } = node;
        let status = view.status();
        metrics::report_consensus(registry, &status, C::FAULT_MODEL, self.ready().is_ok());
        metrics::report_storage(registry, &status);
        metrics::report_state(registry, &status);
        node.metrics.report(registry);
        node.metrics.etcd.report(registry, config.node, &status, config.quota.bytes());
        etcd_metrics::report_round_trips(registry, &node.metrics.delivery);
        node.calls.report(registry);
        let peers = node.peers.borrow();
        link_metrics::report_progress(registry, &peers, &status, view.clock.now());
        link_metrics::report_traffic(registry, &peers, &node.peer_server, &status);
        link_metrics::report_faults(registry, &peers);
        for (name, counters) in &self.sockets {
            link_metrics::report_socket(registry, name, counters);
        }
        watch_metrics::report(registry, &node.reader.hub.figures());
        host_metrics::report(registry, &self.hosts);
        client_memory::report(registry, &node.in_flight.budget);
        self.condition.report_metrics(registry);
        self.tls_metrics.refresh();
        let is_enabled = view.replica.borrow().with_state(|state| state.auth().is_enabled());
        auth_metrics::report(registry, &node.access, &node.audit, is_enabled == Some(true));
    }

    fn ready(&self) -> Result<(), String> {
        (self.condition.readiness)()?;
        match self.condition.obstacle() {
            Some(obstacle) => Err(format!("this node cannot serve its clients: {obstacle}")),
            None => Ok(()),
        }
    }
}
