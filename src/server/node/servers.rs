//! The sockets of a node, and the servers behind them.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use super::admin_metrics::AdminMetrics;
use super::client_metrics::ClientMetrics;
use super::client_probe::ClientProbe;
use super::client_server::{ClientServer, ClientServices, StateReader};
use super::condition::ConditionMonitor;
use super::control_server::{ControlServer, ControlServices, Operator};
use super::etcd_port::EtcdPort;
use super::hosting::{HostServices, ReadinessCheck};
use super::node_parts::{AbortOnDrop, LISTEN_TIMEOUT, NodeParts, spawn};
use super::probe::NodeProbe;
use super::saved_faults::SavedFaults;
use super::sender::PEER_LIMITS;
use super::tls::{NodeSecurity, is_of_local_cluster};
use super::{NodeError, hold};
use crate::peer::WireFormat;
use kvraft_config::{Address, NodeConfig};
use kvraft_control::ServedRequests;
use kvraft_grpc::NativeServer;
use kvraft_grpc::read_batcher::ReadBatcher;
use kvraft_host::observe::{
    ExtraRoutes, HttpAccess, HttpError, HttpLimits, HttpServer, MetricsToken, ProbeSource,
    Registry, TlsMetrics,
};
use kvraft_net::local_users::LocalUsers;
use kvraft_replica::transport::has_removed;
use kvraft_rpc::{self as rpc, KeptSocket, Limits, Server, ServerOptions, Socket, listen_within};
use kvraft_storage::Disk;

/// Maximum numbers of open connections, by socket.
const MAX_CLIENTS: usize = 1024;
const MAX_PEERS: usize = 128;
const MAX_OPERATORS: usize = 32;

/// Opens every socket, and adds those that are files to `kept`.
pub async fn serve<C: WireFormat, D: Disk + 'static>(
    node: &Rc<NodeParts<C, D>>,
    host: Option<&HostServices>,
    kept: &mut Vec<KeptSocket>,
) -> Result<(Vec<AbortOnDrop>, HttpServer), NodeError> {
    let mut servers = Vec::new();
    let mut sockets = Vec::new();
    // A strong reference would keep the replica and its disk open for as long as any link.
    let replica = Rc::downgrade(&node.view.replica);
    let is_removed = move |id| replica.upgrade().is_some_and(|it| has_removed(&it.borrow(), id));
    node.peers.borrow_mut().is_removed = Box::new(is_removed);
    let peer_server = node.peer_server.clone();
    let mut peer = bind_peers(&node.config, &node.security).await?;
    if is_of_local_cluster(&node.config, host.is_some()) {
        peer = peer.only_for(LocalUsers::owner());
    }
    kept.extend(KeptSocket::of(&mut peer));
    sockets.push(("peer", peer.counters()));
    let discovery = host.map(|host| host.discovery.clone());
    servers.push(spawn(peer.run(move |remote| {
        let discovery = discovery.as_ref().map(|discovery| discovery(remote.clone()));
        peer_server.capability(remote.certificate, discovery)
    })));

    let metrics = Rc::new(ClientMetrics::new(&node.registry)?);
    let view = node.view.clone();
    let readiness: ReadinessCheck = match host {
        Some(host) => host.readiness.clone(),
        None => Rc::new(move || view.readiness(&view.status())),
    };
    let condition = Rc::new(ConditionMonitor::new(node.clone(), readiness));
    servers.push(spawn(condition.clone().run()));
    let control = Rc::new(control_services(node, host, metrics.clone(), condition.clone())?);
    let reads = Rc::new(ReadBatcher::default());
    servers.push(spawn(node.in_flight.clone().confirm_reads(reads.clone())));
    let view = node.view.clone();
    let services = Rc::new(ClientServices {
        in_flight: node.in_flight.clone(),
        state_reader: StateReader::new(node.in_flight.clone(), &reads),
        copy: node.reader.copy.clone(),
        access: node.access.clone(),
        greeting: Rc::new(move || view.hello()),
        metrics: metrics.clone(),
        is_byzantine: node.config.consensus.capabilities().signatures,
        faults: node.faults.clone(),
        control: node.config.consensus.capabilities().stable_leader.then(|| control.clone()),
    });
    let mut operators =
        bind(&node.config.control, "operators", MAX_OPERATORS, Limits::default()).await?;
    kept.extend(KeptSocket::of(&mut operators));
    sockets.push(("control", operators.counters()));

    let client = bind(&node.config.client, "clients", MAX_CLIENTS, Limits::default()).await?;
    let mut client = client.with_tls(node.security.client.clone());
    kept.extend(KeptSocket::of(&mut client));
    sockets.push(("client", client.counters()));
    let shared = services.clone();
    let for_connection = move |remote| ClientServer::within_budget(shared.clone(), remote);
    servers.push(spawn(client.run_within_budget(for_connection)));

    let monitor = condition.service.clone();
    let hosts = host.map(|host| host.known.clone()).unwrap_or_default();
    let tls_metrics = TlsMetrics::new(&node.registry, node.security.acceptors());
    let probe = Rc::new(NodeProbe { node: node.clone(), condition, tls_metrics, hosts, sockets });
    let mut grpc = None;
    let mut threads = Rc::default();
    if let Some(address) = node.config.grpc {
        let native = native_server(services.clone());
        let port = EtcdPort { node, native, reads, metrics: metrics.clone(), probe: probe.clone() };
        let server;
        (server, threads) = port.serve(address, host.is_none(), &mut servers).await?;
        grpc = Some(server);
    }
    let routes = grpc.clone().map(|server| server as Rc<dyn ExtraRoutes>);
    let client = ClientProbe { node: node.clone(), metrics, grpc, threads };
    servers.push(spawn(client.run(monitor)));
    let (token, registry) = (node.metrics_token.clone(), node.registry.clone());
    let http = serve_http(&node.config, &node.security, token, registry, probe, routes).await?;
    // Last, because the supervisor takes an answer there as proof that the node has started.
    servers.push(spawn(operators.run(move |remote| {
        let operator = Operator::Owner(services.access_of("control", remote, Rc::default()));
        ControlServer { services: control.clone(), operator }.into_capability()
    })));
    Ok((servers, http))
}

fn control_services<C: WireFormat, D: Disk + 'static>(
    node: &NodeParts<C, D>,
    host: Option<&HostServices>,
    clients: Rc<ClientMetrics>,
    condition: Rc<ConditionMonitor<C, D>>,
) -> Result<ControlServices, NodeError> {
    let (view, peers, node_metrics) = (node.view.clone(), node.peers.clone(), node.metrics.clone());
    let (directory, readiness) = (&node.config.directory, host.map(|it| it.readiness.clone()));
    let status = Box::new(move || {
        let (commits, commit_micros) = node_metrics.commits();
        let served = ServedRequests { commits, commit_micros, ..clients.served() };
        let mut status = view.node_status(peers.borrow().traffic(), served);
        status.ready &= readiness.as_ref().is_none_or(|check| check().is_ok());
        status.condition = Some(condition.condition(&status));
        status
    });
    let (view, inbox, peers) = (node.view.clone(), node.inbox.clone(), node.peers.clone());
    let config = node.config.clone();
    Ok(ControlServices {
        status,
        members: Box::new(move || view.members()),
        stop: node.stop.clone(),
        operators: node.operators.clone(),
        metrics: AdminMetrics::new(&node.registry)?,
        directory: directory.clone(),
        gate: inbox.gate.clone(),
        save_messages: Rc::new(move || hold::save_messages(&config, &inbox, &peers.borrow())),
        faults: node.faults.clone(),
        saved_faults: host
            .map(|_| SavedFaults { directory: directory.clone(), faults: node.faults.clone() }),
    })
}

/// Returns the server for native clients on the port of etcd's API. It closes connections beyond
/// the limit of the native port.
fn native_server(services: Rc<ClientServices>) -> NativeServer {
    let slots = Arc::new(Semaphore::new(MAX_CLIENTS));
    Rc::new(move |preface, stream| {
        let (services, slot) = (services.clone(), slots.clone().try_acquire_owned());
        Box::pin(async move {
            let Ok(_slot) = slot else {
                return tracing::warn!(
                    "closed a client's connection: {MAX_CLIENTS} native clients are connected"
                );
            };
            let (server, memory) = ClientServer::within_budget(services, stream.other_end());
            let socket = Socket::after(preface, stream);
            // An error concerns only this client.
            let _ = rpc::serve(socket, server, Limits::default(), memory).await;
        })
    })
}

/// Opens the socket for peers.
pub async fn bind_peers(config: &NodeConfig, security: &NodeSecurity) -> Result<Server, NodeError> {
    let server = bind(&config.peer, "peers", MAX_PEERS, PEER_LIMITS).await?;
    Ok(server.with_tls(security.peer.clone()))
}

/// Opens the port of etcd's API for native clients only.
pub async fn bind_native(at: SocketAddr, security: &NodeSecurity) -> Result<Server, NodeError> {
    let server = bind(&Address::Tcp(at), "clients", MAX_OPERATORS, Limits::default()).await?;
    Ok(server.with_tls(security.client.clone()))
}

async fn bind(
    address: &Address,
    whom: &'static str,
    max_connections: usize,
    limits: Limits,
) -> Result<Server, NodeError> {
    let listener = listen_within(address, LISTEN_TIMEOUT).await?;
    Ok(Server::new(listener, ServerOptions { whom, max_connections, limits }))
}

/// Starts the HTTP server. Like the other sockets, it retries an occupied address for a while.
pub async fn serve_http(
    config: &NodeConfig,
    security: &NodeSecurity,
    metrics_token: MetricsToken,
    registry: Rc<Registry>,
    probe: Rc<dyn ProbeSource>,
    routes: Option<Rc<dyn ExtraRoutes>>,
) -> Result<HttpServer, NodeError> {
    const RETRY: Duration = Duration::from_millis(100);
    let end = tokio::time::Instant::now() + LISTEN_TIMEOUT;
    loop {
        let (registry, probe) = (registry.clone(), probe.clone());
        let (address, limits) = (config.http, HttpLimits::default());
        let access = HttpAccess {
            policy: security.origin_policy(config),
            acceptor: security.http.clone(),
            routes_need_certificate: security.needs_client_certificates,
            metrics_token: metrics_token.clone(),
        };
        match HttpServer::start_changeable(address, limits, registry, probe, routes.clone(), access)
        {
            Err(HttpError::Listen { source, .. })
                if source.kind() == std::io::ErrorKind::AddrInUse
                    && tokio::time::Instant::now() + RETRY < end =>
            {
                tokio::time::sleep(RETRY).await;
            }
            other => return Ok(other?.0),
        }
    }
}
