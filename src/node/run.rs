//! Lifetime of a node, from its configuration to its exit.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{AbortHandle, LocalSet};
use tracing_subscriber::EnvFilter;

use super::admin_metrics::AdminMetrics;
use super::admin_requests::InFlightAdminRequests;
use super::client_metrics::ClientMetrics;
use super::client_server::{ClientServer, LongReads};
use super::clock::{Clock, monotonic_time};
use super::control_server::ControlServer;
use super::event_loop::{DiskWaker, EventLoop, log_throttle};
use super::faults::{Faults, read_table};
use super::grpc_backend::{GrpcBackend, WatchSource};
use super::in_flight::{InFlightLimits, InFlightRequests};
use super::inbox::Inbox;
use super::metrics::NodeMetrics;
use super::peer_server::PeerServer;
use super::peers::Peers;
use super::probe::NodeProbe;
use super::read_batcher::ReadBatcher;
use super::recorder::{self, Recorder};
use super::sender::PEER_LIMITS;
use super::shutdown::Shutdown;
use super::state_change_log::StateChangeLog;
use super::status::NodeView;
use super::tls::NodeSecurity;
use super::watch_metrics::WatchMetrics;
use super::{DirectoryLock, LogFile, NodeError, sandbox};
use kvraft_api::control::{ServedRequests, unix_millis};
use kvraft_api::grpc::watch::{Hub, HubOptions};
use kvraft_api::grpc::{self, Backends, CallMetrics, GrpcLimits, Identity, MetricsPage};
use kvraft_api::observe::log::{self, LogContext};
#[cfg(feature = "otel")]
use kvraft_api::observe::trace;
use kvraft_api::observe::{
    self, ExtraRoutes, HttpAccess, HttpError, HttpLimits, HttpServer, ProbeSource, Registry,
    TlsMetrics, VERSION,
};
use kvraft_api::origin_policy::OriginPolicy;
use kvraft_api::rpc::{Limits, Server, ServerOptions, listen_within};
use kvraft_consensus::raft::Raft;
use kvraft_consensus::types::Random;
use kvraft_consensus::{Config, Lease};
use kvraft_engine::config::{Address, NodeConfig};
use kvraft_engine::kv::{Announcement, StateMachine};
use kvraft_engine::replica::{Options, Replica};
use kvraft_engine::storage::{Disk, FileDisk, LogOptions};

const LOG_TARGET: &str = "kvraft::node::run";

/// Time for which an occupied address is retried, because its previous owner may be exiting.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of requests in flight in the replica, from clients and from relaying nodes.
const MAX_REQUESTS: usize = 32_768;

/// Minimum number of messages of maximum size whose entries fit in one segment of the log.
const MESSAGES_PER_SEGMENT: usize = 4;

/// Time for sending the remaining traces to a collector at the end. It delays the exit of the node.
#[cfg(feature = "otel")]
const EXPORT_TIMEOUT: Duration = Duration::from_millis(500);

/// Maximum numbers of open connections, by socket.
const MAX_CLIENTS: usize = 1024;
const MAX_PEERS: usize = 64;
const MAX_OPERATORS: usize = 32;

/// Runs the node that `config` describes until it is asked to stop or fails.
pub fn run(config: NodeConfig) -> Result<(), NodeError> {
    run_after(config, |_| {})
}

/// Same as [`run`], but first [restricts](sandbox) the calling thread for good.
pub fn run_in_sandbox(config: NodeConfig) -> Result<(), NodeError> {
    run_after(config, sandbox::enter)
}

/// Calls `prepare` once the log is open, and before any other thread starts.
fn run_after(config: NodeConfig, prepare: fn(&NodeConfig)) -> Result<(), NodeError> {
    let _lock = DirectoryLock::take(&config.directory)?;
    let context = start_log(&config)?;
    tracing::info!(target: LOG_TARGET,
        cluster = %config.cluster_name,
        pid = std::process::id(),
        durability = config.durability.as_str(),
        "kvnode {VERSION} is starting"
    );
    prepare(&config);
    if let Some(error) = config.lease_clock_error_millis {
        tracing::info!(
            target: LOG_TARGET,
            "lease reads are enabled; clocks may differ by at most {error} ms"
        );
    }
    #[cfg(feature = "otel")]
    if let Err(error) = trace::export::init("kvnode", Some(config.node)) {
        tracing::error!(target: LOG_TARGET, "cannot export traces: {error}");
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = LocalSet::new().block_on(&runtime, run_node(config, context));
    match &result {
        Ok(()) => tracing::info!(target: LOG_TARGET, "stopped"),
        Err(error) => tracing::error!(target: LOG_TARGET, "stopped: {error}"),
    }
    #[cfg(feature = "otel")]
    trace::export::shutdown(EXPORT_TIMEOUT);
    result
}

/// Directs the program's log and its panics to `node.log`. The returned value holds the node's
/// position for the log lines, and the caller must keep it up to date.
fn start_log(config: &NodeConfig) -> Result<LogContext, NodeError> {
    let path = config.directory.join("node.log");
    let file = LogFile::open(&path, config.log_format)
        .map_err(|source| NodeError::LogFile { path, source })?;
    let filter = EnvFilter::try_from_env("KVRAFT_LOG").unwrap_or_else(|_| EnvFilter::new("info"));
    let context = LogContext::of(config.node);
    let subscriber = log::subscriber(config.log_format, filter, context.clone(), file, false);
    // A program that uses the library may have its own subscriber, which then receives the log.
    let _ = tracing::subscriber::set_global_default(subscriber);
    let to_standard_error = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        tracing::error!(target: LOG_TARGET, "{panic}");
        to_standard_error(panic);
    }));
    Ok(context)
}

/// Components that the parts of a node share.
struct NodeParts<D: Disk> {
    config: NodeConfig,
    security: NodeSecurity,
    view: Rc<NodeView<D>>,
    inbox: Rc<Inbox>,
    in_flight: Rc<InFlightRequests>,
    operators: Rc<InFlightAdminRequests>,
    peers: Rc<RefCell<Peers>>,
    peer_server: Rc<PeerServer>,
    faults: Rc<Faults>,
    stop: Rc<Shutdown>,
    registry: Rc<Registry>,
    metrics: Rc<NodeMetrics>,
    calls: Rc<CallMetrics>,
    hub: Rc<Hub>,
}

async fn run_node(config: NodeConfig, context: LogContext) -> Result<(), NodeError> {
    let inbox = Rc::new(Inbox::default());
    let disk_waker = DiskWaker::new(inbox.bell().clone());
    let (node, throttle) = (open(config, inbox, &disk_waker)?, log_throttle());
    let (_servers, http) = serve(&node).await?;
    let _faults = spawn(node.faults.clone().run());
    let _monitor = node.security.credentials.clone().map(|it| spawn(it.monitor()));
    let _hub = spawn(node.hub.clone().run());
    let _signals =
        AbortOnDrop(tokio::task::spawn_local(handle_signals(node.stop.clone())?).abort_handle());
    let event_loop = EventLoop {
        replica: node.view.replica.clone(),
        clock: node.view.clock.clone(),
        inbox: node.inbox.clone(),
        desk: node.in_flight.clone(),
        operators: node.operators.clone(),
        peers: node.peers.clone(),
        disk: disk_waker,
        stop: node.stop.clone(),
        metrics: node.metrics.clone(),
        hub: node.hub.clone(),
        complaint: throttle,
        chronicle: RefCell::new(StateChangeLog::new(context)),
        #[cfg(feature = "otel")]
        paths: RefCell::new(super::request_tracing::RequestTracer::new(node.config.node)),
        stopping_since: Cell::new(None),
    };
    // A separate task, so that a panic in it can be distinguished from all other errors.
    let result = tokio::task::spawn_local(event_loop.run()).await;
    http.stop().await;
    match result {
        Ok(result) => Ok(result?),
        Err(error) => Err(NodeError::Panicked(error.to_string())),
    }
}

/// Recovers the replica from the disk and creates the other components.
fn open(
    config: NodeConfig,
    inbox: Rc<Inbox>,
    disk_waker: &DiskWaker,
) -> Result<NodeParts<FileDisk>, NodeError> {
    let security = NodeSecurity::load(&config)?;
    let clock = Clock::start();
    let directory = config.directory.join("log");
    let waker = disk_waker.clone();
    let disk = FileDisk::open(&directory, config.durability, Box::new(move || waker.ring()))?;
    // Injected disk faults apply from the start.
    let (table, injector) = (read_table(&config.directory)?, disk.fault_injector());
    injector.set(table.disk_faults(unix_millis()));
    let options = options(&config);
    #[cfg(feature = "museum")]
    let options =
        options.with_bugs(super::known_bug::from_environment().map_err(NodeError::Museum)?);
    let (mut replica, report) = Replica::<Raft, _>::open(clock.now(), options, disk)
        .map_err(|source| NodeError::Log { directory, source })?;
    if let Some(tear) = &report.tear {
        tracing::warn!(
            target: LOG_TARGET,
            "the last stop left a torn write, which was never acknowledged: {tear:?}"
        );
    }
    if let Some(first) = report.damaged.first() {
        let (count, index) = (report.damaged.len(), first.index);
        tracing::warn!(target: LOG_TARGET,
            "{count} entries of the log are damaged, the first at index {index} ({}, offset {}): \
             this node will fetch them from its peers before it takes part",
            first.file,
            first.offset
        );
    }
    tracing::info!(
        target: LOG_TARGET, last_index = %report.last_index,
        "recovered the log in {:?}", clock.uptime()
    );
    if config.record {
        let place = config.directory.join("record");
        tracing::info!(
            target: LOG_TARGET,
            "recording the inputs of the consensus core in {}", place.display()
        );
        let options = recorder::Options::new(place, config.cluster, config.node);
        replica.record(Box::new(Recorder::start(&options)?));
    }
    let (registry, calls) = (Registry::new("kvnode")?, Rc::new(CallMetrics::new()));
    let random = Random::from_seed(rand::random());
    let metrics = NodeMetrics::new(&registry, config.node, calls.clone())?;
    metrics.found_corrupt(report.damaged.len());
    let (addresses, delivery) = (config.join_addresses(), metrics.delivery().clone());
    let delay = Duration::from_millis(config.link_delay_millis);
    let peers = Peers::new(config.cluster, config.node, random, addresses, delivery)
        .with_delay(delay)
        .with_own_address(&config.peer)
        .with_tls(security.outgoing());
    let peers = Rc::new(RefCell::new(peers));
    let faults = Faults::new(table, peers.clone(), clock.clone(), injector, inbox.clone());
    let peer_server = PeerServer::new(config.cluster, config.node, inbox.clone(), peers.clone());
    let replica = Rc::new(RefCell::new(replica));
    let view = Rc::new(NodeView { replica, clock, config: config.clone(), faults: faults.clone() });
    let changes = Rc::new(WatchSource { window: view.clone() });
    Ok(NodeParts {
        view,
        hub: Rc::new(Hub::new(changes, HubOptions::default())),
        faults,
        config,
        security,
        in_flight: Rc::new(InFlightRequests::new(inbox.clone(), InFlightLimits::default())),
        operators: Rc::new(InFlightAdminRequests::new(inbox.clone())),
        peers,
        peer_server: Rc::new(peer_server),
        stop: Rc::new(Shutdown::new(inbox.bell().clone())),
        metrics: Rc::new(metrics),
        calls,
        registry: Rc::new(registry),
        inbox,
    })
}

fn options(config: &NodeConfig) -> Options {
    let millis = Duration::from_millis;
    let consensus = Config {
        election_timeout: millis(config.election_timeout_min_millis)
            ..millis(config.election_timeout_max_millis),
        heartbeat_interval: millis(config.heartbeat_millis),
        keep_entries: config.keep_entries,
        lease: config.lease_clock_error_millis.map(|error| Lease { clock_error: millis(error) }),
        ..Config::new(config.node, rand::random())
    };
    // A follower's log must have room for the entries of any message. Otherwise it would drop them
    // forever.
    let max_message_bytes =
        consensus.max_message_bytes.min(config.segment_bytes as usize / MESSAGES_PER_SEGMENT);
    let consensus = Config { max_message_bytes, ..consensus };
    let log = LogOptions { segment_bytes: config.segment_bytes, ..LogOptions::default() };
    Options {
        log,
        max_requests: MAX_REQUESTS,
        snapshot_log_bytes: config.snapshot_log_bytes,
        keep_log_bytes: config.keep_bytes,
        retention: config.history,
        quota: config.quota,
        announcement: Some(announcement(config)),
        stopwatch: Some(monotonic_time),
        discard: |machine| drop(tokio::task::spawn_blocking(|| drop(machine))),
        ..Options::new(config.cluster, consensus)
    }
}

/// Returns the name and the client URLs that this node announces.
fn announcement(config: &NodeConfig) -> Announcement {
    Announcement {
        node: config.node,
        name: format!("node-{}", config.node),
        client_urls: config.grpc.map(|address| client_url(config, address)).into_iter().collect(),
    }
}

fn client_url(config: &NodeConfig, address: SocketAddr) -> String {
    let mode = config.tls.as_ref().map(|tls| tls.mode).unwrap_or_default();
    format!("{}://{address}", mode.scheme())
}

/// Task that is aborted when this value is dropped.
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Opens every socket.
async fn serve<D: Disk + 'static>(
    node: &NodeParts<D>,
) -> Result<(Vec<AbortOnDrop>, HttpServer), NodeError> {
    let mut servers = Vec::new();
    let mut sockets = Vec::new();
    let peer_server = node.peer_server.clone();
    let peer = bind(&node.config.peer, "peers", MAX_PEERS, PEER_LIMITS).await?;
    sockets.push(("peer", peer.counters()));
    let peer = peer.with_tls(node.security.peer.clone());
    servers.push(spawn(peer.run_with_certificates(move |it| peer_server.capability_for(it))));

    let metrics = Rc::new(ClientMetrics::new(&node.registry)?);
    let (view, peers) = (node.view.clone(), node.peers.clone());
    let (clients, node_metrics) = (metrics.clone(), node.metrics.clone());
    let control = Rc::new(ControlServer {
        status: Box::new(move || {
            let (commits, commit_micros) = node_metrics.commits();
            let served = ServedRequests { commits, commit_micros, ..clients.served() };
            view.node_status(peers.borrow().traffic(), served)
        }),
        stop: node.stop.clone(),
        operators: node.operators.clone(),
        faults: node.faults.clone(),
        metrics: AdminMetrics::new(&node.registry)?,
        directory: node.config.directory.clone(),
    });
    let server = bind(&node.config.control, "operators", MAX_OPERATORS, Limits::default()).await?;
    sockets.push(("control", server.counters()));
    servers.push(spawn(server.run(move || control.capability())));

    let requests = metrics.clone();
    let (in_flight, view) = (node.in_flight.clone(), node.view.clone());
    let client = bind(&node.config.client, "clients", MAX_CLIENTS, Limits::default()).await?;
    let client = client.with_tls(node.security.client.clone());
    sockets.push(("client", client.counters()));
    let replica = view.replica.clone();
    let state = Box::new(move || replica.borrow().with_state(StateMachine::clone));
    let long_reads = Rc::new(LongReads::new(in_flight.clone(), state));
    let greeting: super::client_server::HelloSource = Rc::new(move || view.hello());
    servers.push(spawn(client.run(move || {
        let (long_reads, greeting) = (long_reads.clone(), greeting.clone());
        ClientServer::for_connection(in_flight.clone(), Some(long_reads), greeting, metrics.clone())
    })));

    let probe = NodeProbe {
        view: node.view.clone(),
        metrics: node.metrics.clone(),
        peers: node.peers.clone(),
        peer_server: node.peer_server.clone(),
        hub: node.hub.clone(),
        watch_metrics: WatchMetrics::new(&node.registry)?,
        tls_metrics: TlsMetrics::new(&node.registry, node.security.acceptors())?,
        sockets,
    };
    let probe: Rc<dyn ProbeSource> = Rc::new(probe);
    let mut routes: Option<Rc<dyn ExtraRoutes>> = None;
    if let Some(address) = node.config.grpc {
        let (server, tasks) = serve_grpc(node, address, requests, probe.clone()).await?;
        servers.extend(tasks);
        routes = Some(server);
    }
    let http = serve_http(node, probe, routes).await?;
    Ok((servers, http))
}

fn spawn(server: impl Future<Output = ()> + 'static) -> AbortOnDrop {
    AbortOnDrop(tokio::task::spawn_local(server).abort_handle())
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

/// Serves etcd's API on a socket of its own. The HTTP port also serves its gateway.
async fn serve_grpc<D: Disk + 'static>(
    node: &NodeParts<D>,
    address: SocketAddr,
    metrics: Rc<ClientMetrics>,
    probe: Rc<dyn ProbeSource>,
) -> Result<(Rc<grpc::Server>, [AbortOnDrop; 2]), NodeError> {
    let listener = listen_within(&Address::Tcp(address), LISTEN_TIMEOUT).await?;
    let no_tcp = || std::io::Error::other(format!("{address} is not a TCP address"));
    let listener = listener.into_tcp().ok_or_else(no_tcp)?;
    let identity = Rc::new(Identity {
        cluster: node.config.cluster,
        node: node.config.node,
        url: client_url(&node.config, address),
    });
    let (in_flight, view, hub) = (node.in_flight.clone(), node.view.clone(), node.hub.clone());
    let operators = node.operators.clone();
    let reads = Rc::new(ReadBatcher::new(in_flight.clone()));
    let batcher = spawn(reads.clone().run());
    let throttle = Rc::new(log_throttle());
    let backends: Backends = Rc::new(move || {
        Rc::new(GrpcBackend {
            desk: in_flight.clone(),
            share: Rc::default(),
            reads: reads.clone(),
            window: view.clone(),
            operators: operators.clone(),
            metrics: metrics.clone(),
            identity: identity.clone(),
            hub: hub.clone(),
            complaint: throttle.clone(),
        })
    });
    let registry = node.registry.clone();
    let page: MetricsPage = Rc::new(move || observe::metrics(&registry, &*probe));
    let server = grpc::Server::new(GrpcLimits::default(), backends, page, node.calls.clone());
    let server = server.with_policy(OriginPolicy::new(&node.config.clients));
    let server = Rc::new(server.with_tls(node.security.grpc.clone()));
    Ok((server.clone(), [batcher, spawn(server.serve(listener))]))
}

/// Starts the HTTP server. Like the other sockets, it retries an occupied address for a while.
async fn serve_http<D: Disk>(
    node: &NodeParts<D>,
    probe: Rc<dyn ProbeSource>,
    routes: Option<Rc<dyn ExtraRoutes>>,
) -> Result<HttpServer, NodeError> {
    const RETRY: Duration = Duration::from_millis(100);
    let end = tokio::time::Instant::now() + LISTEN_TIMEOUT;
    loop {
        let (registry, probe) = (node.registry.clone(), probe.clone());
        let (address, limits) = (node.config.http, HttpLimits::default());
        let access = HttpAccess {
            policy: OriginPolicy::new(&node.config.clients),
            acceptor: node.security.http.clone(),
            routes_need_certificate: node.security.needs_client_certificates,
        };
        match HttpServer::start_with(address, limits, registry, probe, routes.clone(), access) {
            Err(HttpError::Listen { source, .. })
                if source.kind() == std::io::ErrorKind::AddrInUse
                    && tokio::time::Instant::now() + RETRY < end =>
            {
                tokio::time::sleep(RETRY).await;
            }
            other => return Ok(other?),
        }
    }
}

/// Asks the node to stop at the first SIGTERM or SIGINT.
fn handle_signals(stop: Rc<Shutdown>) -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => stop.ask("SIGTERM"),
            _ = interrupt.recv() => stop.ask("SIGINT"),
        }
    })
}

#[cfg(test)]
mod tests;
