//! The port of etcd's API, and the threads behind it.

use std::net::SocketAddr;
use std::rc::Rc;

use super::NodeError;
use super::client_metrics::ClientMetrics;
use super::client_threads::{ClientThreads, default_count};
use super::connection_limit::max_connections;
use super::event_loop::log_throttle;
use super::in_flight::ConnectionShare;
use super::node_parts::{AbortOnDrop, LISTEN_TIMEOUT, NodeParts, spawn};
use super::replica_link::{BackendSettings, ReplicaSide, Route};
use crate::peer::WireFormat;
use kvraft_config::{Address, NodeConfig};
use kvraft_grpc::read_batcher::ReadBatcher;
use kvraft_grpc::{GrpcLimits, Identity, NativeServer, Server};
use kvraft_host::observe::ProbeSource;
use kvraft_rpc::listen_within;
use kvraft_storage::Disk;

pub struct EtcdPort<'a, C: WireFormat, D: Disk> {
    pub node: &'a NodeParts<C, D>,
    pub native: NativeServer,
    pub reads: Rc<ReadBatcher>,
    pub metrics: Rc<ClientMetrics>,
    pub probe: Rc<dyn ProbeSource>,
}

impl<C: WireFormat, D: Disk + 'static> EtcdPort<'_, C, D> {
    /// Opens the port, and adds the tasks that serve it to `tasks`. The returned server runs on the
    /// replica's thread, where it also serves the gateway of the HTTP port.
    pub async fn serve(
        self,
        address: SocketAddr,
        is_local: bool,
        tasks: &mut Vec<AbortOnDrop>,
    ) -> Result<(Rc<Server>, Rc<ClientThreads>), NodeError> {
        let node = self.node;
        let listener = listen_within(&Address::Tcp(address), LISTEN_TIMEOUT).await?;
        let no_tcp = || std::io::Error::other(format!("{address} is not a TCP address"));
        let listener = listener.into_tcp().ok_or_else(no_tcp)?;
        let replica = Rc::new(self.replica_side());
        let NodeConfig { cluster, directory, quota, .. } = node.config.clone();
        let settings = BackendSettings {
            identity: Identity { cluster, node: node.config.node, url: node.client_url.clone() },
            quota,
            directory,
            metrics: ClientMetrics::clone(&self.metrics),
        };
        let server = Rc::new(self.server(&replica, settings.clone()));
        let default = || default_count(self.cores(is_local));
        let count = node.config.clients.threads.map_or_else(default, usize::from);
        tracing::info!("client threads: {count}");
        let threads = Rc::new(ClientThreads::start(count, node, &server, &settings, &replica)?);

        let accepting = server.clone();
        let serving = threads.clone();
        tasks.push(spawn(async move {
            if serving.is_empty() {
                return accepting.serve(listener).await;
            }
            accepting.serve_by(listener, |accepted| serving.serve(accepted)).await;
            // The threads must answer the last calls.
            std::future::pending().await
        }));
        let stop = node.stop.clone();
        let dismissed = server.clone();
        tasks.push(spawn(async move { stop.before_refusing(dismissed.dismiss_clients()).await }));
        Ok((server, threads))
    }

    /// Returns the cores that the node's affinity and cgroup allow. In a cluster that `is_local`,
    /// all members share them.
    fn cores(&self, is_local: bool) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        if !is_local {
            return cores;
        }
        // A node that joins has no members in its log yet.
        let in_log = self.node.view.status().consensus.configuration.members().len();
        cores / in_log.max(self.node.config.join_addresses().len() + 1)
    }

    fn replica_side(&self) -> ReplicaSide {
        let node = self.node;
        let registry = node.registry.clone();
        let probe = self.probe.clone();
        let for_status = node.view.clone();
        let for_leases = node.view.clone();
        ReplicaSide {
            in_flight: node.in_flight.clone(),
            share: Rc::new(ConnectionShare::prepaid()),
            reads: self.reads.clone(),
            operators: node.operators.clone(),
            copy: node.reader.copy.clone(),
            is_byzantine: C::FAULT_MODEL.capabilities().signatures,
            status: Box::new(move || for_status.status()),
            lease_ends: Box::new(move || for_leases.replica.borrow().lease_ends()),
            metrics: self.metrics.clone(),
            metrics_page: Rc::new(move || kvraft_host::observe::metrics(&registry, &*probe)),
            native: self.native.clone(),
            complaint: log_throttle(),
        }
    }

    fn server(&self, replica: &Rc<ReplicaSide>, settings: BackendSettings) -> Server {
        let node = self.node;
        let route = Route::SameThread(replica.clone());
        let pacer = node.in_flight.pacer.clone();
        let reads = self.reads.groups(&node.in_flight.budget.runtime);
        let backend = settings.backend(route, node.reader.clone(), reads, pacer);
        let connections = max_connections(node.config.clients.max_connections);
        let limits = GrpcLimits { connections, ..GrpcLimits::default() };
        let budget = node.in_flight.budget.clone();
        let page = replica.metrics_page.clone();
        let mut server = Server::new(limits, budget, backend, page, node.calls.clone());
        server.gateway_errors = node.config.clients.gateway_errors;
        server.policy = node.security.origin_policy(&node.config);
        server.native = Some(self.native.clone());
        server.access = node.access.clone();
        server.metrics_token = node.metrics_token.clone();
        server.acceptor = node.security.grpc.clone();
        server
    }
}
