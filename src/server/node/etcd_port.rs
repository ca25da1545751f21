//! The port of etcd's API, and the threads behind it.

use std::net::SocketAddr;
use std::rc::Rc;

use super::NodeError;
use super::client_metrics::ClientMetrics;
use super::client_threads::{ClientThreads, ReplicaSide, default_count};
use super::event_loop::log_throttle;
use super::grpc_backend::GrpcBackend;
use super::in_flight::ConnectionShare;
use super::node_parts::{AbortOnDrop, LISTEN_TIMEOUT, NodeParts, spawn};
use super::read_batcher::ReadBatcher;
use kvraft_config::Address;
use kvraft_grpc::{Backend, GrpcLimits, Identity, MetricsPage, NativeServer, Server};
use kvraft_observe::ProbeSource;
use kvraft_peer::WireFormat;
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
        let replica = self.replica_side();
        let server = Rc::new(self.server(replica.backend.clone(), replica.metrics.clone()));
        let default = || default_count(self.cores(is_local));
        let count = node.config.clients.threads.map_or_else(default, usize::from);
        tracing::info!("client threads: {count}");
        let threads = Rc::new(ClientThreads::start(count, node, &server, &self.metrics, replica)?);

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

    fn backend(&self) -> Rc<dyn Backend> {
        let NodeParts { config, client_url, .. } = self.node;
        let identity =
            Identity { cluster: config.cluster, node: config.node, url: client_url.clone() };
        // The server admits each call itself, so the connections need no shares of their own.
        Rc::new(GrpcBackend {
            in_flight: self.node.in_flight.clone(),
            share: Rc::new(ConnectionShare::prepaid()),
            reads: self.reads.clone(),
            view: self.node.view.clone(),
            operators: self.node.operators.clone(),
            metrics: self.metrics.clone(),
            identity: Rc::new(identity),
            hub: self.node.hub.clone(),
            complaint: Rc::new(log_throttle()),
        })
    }

    fn replica_side(&self) -> ReplicaSide {
        let registry = self.node.registry.clone();
        let probe = self.probe.clone();
        let view = self.node.view.clone();
        ReplicaSide {
            backend: self.backend(),
            in_flight: self.node.in_flight.clone(),
            share: Rc::new(ConnectionShare::prepaid()),
            reads: self.reads.clone(),
            lease_ends: Rc::new(move || view.replica.borrow().lease_ends()),
            metrics: Rc::new(move || kvraft_observe::metrics(&registry, &*probe)),
            native: self.native.clone(),
        }
    }

    fn server(&self, backend: Rc<dyn Backend>, page: MetricsPage) -> Server {
        let node = self.node;
        let budget = node.in_flight.budget.clone();
        let calls = node.calls.clone();
        let mut server = Server::new(GrpcLimits::default(), budget, backend, page, calls);
        server.gateway_errors = node.config.clients.gateway_errors;
        server.policy = node.security.origin_policy(&node.config);
        server.native = Some(self.native.clone());
        server.access = node.access.clone();
        server.metrics_token = node.metrics_token.clone();
        server.acceptor = node.security.grpc.clone();
        server
    }
}
