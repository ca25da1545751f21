//! Lifetime of a node, from its configuration to its exit.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::admin_requests::InFlightAdminRequests;
use super::audit_files::AuditFiles;
use super::client_memory::{follow_memory_limit, new_budget};
use super::clock::{Clock, monotonic_time};
use super::event_loop::{DiskWaker, EventLoop, log_throttle};
use super::faults::{Faults, read_table};
use super::file_watch::{Ending, FileWatch, MemoryState, Rescue};
use super::hold::deliver_saved_messages;
use super::hosting::Hosting;
use super::in_flight::InFlightRequests;
use super::inbox::Inbox;
use super::keys::NodeKeys;
use super::metrics::NodeMetrics;
use super::node_parts::{NodeParts, spawn};
use super::panic_report::first_panic;
use super::peer_server::PeerServer;
use super::peers::{LinkOptions, Peers};
use super::recorder::{self, Recorder};
use super::servers::serve;
use super::shutdown::{Shutdown, stop_signal};
use super::state_change_log::StateChangeLog;
use super::status::NodeView;
use super::tls::{NodeSecurity, is_of_local_cluster, unusable_file};
use super::{LogFile, NodeError, RunOptions};
use crate::peer::WireFormat;
use kvraft_config::steady_clock::steady_millis;
use kvraft_config::{NodeConfig, TimeoutMode};
use kvraft_core_api::{Config, Lease, Lie, Signer};
use kvraft_grpc::CallMetrics;
use kvraft_grpc::access::AccessControl;
use kvraft_grpc::replica_copy::{CopyPublisher, CopyReader, ReplicaCopy};
use kvraft_grpc::watch::{self, Hub, HubOptions};
use kvraft_host::observe::log::LogContext;
use kvraft_host::observe::{MetricsToken, Registry};
use kvraft_kv::Announcement;
use kvraft_net::local_users::LocalUsers;
use kvraft_net::memory_budget::MemoryBudget;
use kvraft_replica::{Fatal, Options, Replica};
use kvraft_storage::{DiskError, FileDisk, LogOptions};
use kvraft_types::Random;
use kvraft_types::limits::Limits;

/// Interval between two calls of [`CoreParts::inspect`].
const INSPECTION_INTERVAL: Duration = Duration::from_millis(100);

/// Circumstances of one run of a node.
pub(super) struct Launch {
    pub context: LogContext,
    pub options: RunOptions,
    /// Set for a standalone node.
    pub host: Option<Hosting>,
    /// Set for a node of a local cluster.
    pub rescue: Option<Rc<Rescue>>,
    /// Set unless the node logs to standard error.
    pub log_file: Option<LogFile>,
}

/// End of a run that has left the node's data complete.
pub(super) enum RunEnd {
    /// The node was asked to stop.
    Stopped,
    /// The node had to write its log again, for this reason.
    NeedsRestart(DiskError),
}

async fn inspect_core<C: WireFormat>(view: Rc<NodeView<C, FileDisk>>, mut inspect: Inspector<C>) {
    loop {
        if view.replica.borrow().position().is_some() {
            inspect(view.replica.borrow().core());
        }
        tokio::time::sleep(INSPECTION_INTERVAL).await;
    }
}

/// Runs a node with the core `C` until it stops.
pub(super) async fn run_node<C: WireFormat>(
    config: NodeConfig,
    Launch { context, options, host, rescue, log_file }: Launch,
    mut parts: CoreParts<C>,
) -> Result<RunEnd, NodeError> {
    let inspect = parts.inspect.take();
    let inbox = Rc::new(Inbox::<C>::default());
    let disk_waker = DiskWaker::new(inbox.notifier().clone());
    let budget = new_budget(options.client_memory, config.limits());
    let node = Rc::new(open(config, parts, host.as_ref(), inbox, &disk_waker, budget.clone())?);
    let default_budget = options.client_memory.is_none().then_some(budget);
    let _memory = spawn(follow_memory_limit(node.view.clone(), default_budget, host.is_none()));
    if node.config.timeouts == TimeoutMode::Adaptive {
        node.view.replica.borrow_mut().adapt_timeouts();
    }
    if let Some(version) = options.max_version {
        tracing::info!("the state machine is held at version {version}");
        node.view.replica.borrow_mut().hold_version(version);
    }
    deliver_saved_messages(&node.config, &node.inbox);
    let services = host.map(|host| (host.start)(node.handle()));
    let (replica, directory) = (&node.view.replica, &node.config.directory);
    let mut files = FileWatch::new(replica.clone(), directory, rescue, log_file, &node.registry)?;
    let (servers, http) = serve(&node, services.as_ref(), &mut files.sockets).await?;
    let _faults = spawn(node.faults.clone().run());
    let _monitor = node.security.credentials.clone().map(|it| spawn(it.monitor()));
    let _inspection = inspect.map(|it| spawn(inspect_core(node.view.clone(), it)));
    let _hub = spawn(node.reader.hub.clone().run());
    let _audit = spawn(node.audit.clone().run());
    let signal = stop_signal()?;
    let stop = node.stop.clone();
    let _signals = spawn(async move { stop.ask(signal.await) });
    let duties = services.map(|services| spawn(services.task));
    let event_loop = EventLoop {
        replica: node.view.replica.clone(),
        clock: node.view.clock.clone(),
        inbox: node.inbox.clone(),
        in_flight: node.in_flight.clone(),
        operators: node.operators.clone(),
        peers: node.peers.clone(),
        disk: disk_waker,
        stop: node.stop.clone(),
        metrics: node.metrics.clone(),
        publisher: node.publisher.clone(),
        reader: node.reader.clone(),
        complaint: log_throttle(),
        state_changes: RefCell::new(StateChangeLog::new(context)),
        #[cfg(feature = "otel")]
        paths: RefCell::new(super::request_tracing::RequestTracer::new(node.config.node)),
        stopping_since: Cell::new(None),
    };
    // A separate task, so that a panic in it can be distinguished from all other errors.
    let mut turns = tokio::task::spawn_local(event_loop.run());
    let (result, noticed) = tokio::select! {
        biased;
        ended = &mut turns => {
            let ended = ended.map_err(|error| NodeError::Panicked(error.to_string()));
            (ended.and_then(|result| Ok(result?)), None)
        }
        panic = first_panic() => {
            turns.abort();
            (Err(NodeError::Panicked(panic)), None)
        }
        noticed = files.run() => {
            turns.abort();
            tracing::error!("{noticed}: this node stops serving");
            replica.borrow_mut().end_record(node.view.clock.now());
            (Ok(()), Some(noticed))
        }
    };
    http.stop().await;
    drop((servers, duties));
    node.audit.flush().await;
    let memory = match &result {
        Ok(()) | Err(NodeError::Fatal(Fatal::Log(_))) => MemoryState::Sound,
        Err(_) => MemoryState::Suspect,
    };
    match files.finish(noticed, memory, node.stop.is_asked()).await {
        Ending::Intact => result.map(|()| RunEnd::Stopped),
        Ending::Saved(why) if node.stop.is_asked() => {
            tracing::warn!("{why}");
            Ok(RunEnd::Stopped)
        }
        Ending::Saved(why) => Ok(RunEnd::NeedsRestart(why)),
        Ending::Failed(why) if memory == MemoryState::Suspect => {
            tracing::error!("{why}");
            result.map(|()| RunEnd::Stopped)
        }
        Ending::Failed(why) => Err(why.into()),
    }
}

/// Recovers the replica from the disk and creates the other components.
fn open<C: WireFormat>(
    config: NodeConfig,
    CoreParts { keys, signer, .. }: CoreParts<C>,
    host: Option<&Hosting>,
    inbox: Rc<Inbox<C>>,
    disk_waker: &DiskWaker,
    budget: Arc<MemoryBudget>,
) -> Result<NodeParts<C, FileDisk>, NodeError> {
    let security = NodeSecurity::load(&config, host.map(|it| &it.host))?;
    let audit = Arc::new(AuditFiles::new(&config));
    let access = AccessControl::new(&config, audit.clone());
    let mut access = access.map_err(|error| unusable_file(&config, "issue tokens at", error))?;
    if is_of_local_cluster(&config, host.is_some()) {
        access.local_users = LocalUsers::for_clients(&config.clients);
    }
    let metrics_token = MetricsToken::read(&config.clients)
        .map_err(|error| unusable_file(&config, "serve metrics at", error))?;
    let clock = Clock::start();
    let directory = config.directory.join("log");
    let waker = disk_waker.clone();
    let disk = FileDisk::open(&directory, config.durability, Box::new(move || waker.ring()))?;
    // Injected disk faults apply from the start.
    let (table, injector) = (read_table(&config.directory)?, disk.fault_injector());
    injector.set(table.disk_faults(steady_millis()));
    let announcement = announcement(&config, host);
    let client_url = announcement.client_urls.first().cloned().unwrap_or_default();
    let mut options =
        Options { announcement: Some(announcement), ..options(&config, &budget.limits) };
    if let Some(keys) = &keys {
        options.machine.fixed_version = keys.public.state_machine;
    }
    #[cfg(feature = "museum")]
    let options =
        options.with_bugs(super::known_bug::from_environment().map_err(NodeError::Museum)?);
    let consensus = options.consensus.clone();
    let (mut replica, report) = Replica::<C, _>::open(clock.now(), options, disk)
        .map_err(|source| NodeError::Log { directory, source })?;
    replica.set_limits(budget.limits);
    if let Some(keys) = &keys {
        keys.check(&config, &replica.status().consensus.configuration)?;
    }
    if let Some(tear) = &report.tear {
        tracing::warn!("the last stop left a torn write, which was never acknowledged: {tear}");
    }
    if let Some(first) = report.damaged.first() {
        let (count, index) = (report.damaged.len(), first.index);
        tracing::warn!(
            "{count} entries of the log are damaged, the first at index {index} ({}, offset {}): \
             this node will fetch them from its peers before it takes part",
            first.file,
            first.offset
        );
    }
    tracing::info!(last_index = %report.last_index, "recovered the log in {:?}", clock.uptime());
    if config.record {
        let place = config.directory.join("record");
        tracing::info!("recording the inputs of the consensus core in {}", place.display());
        let options = recorder::Options::new(place, config.cluster, config.node);
        replica.record(Box::new(Recorder::start(&options)?));
    }
    let (registry, calls) = (Registry::new("kvnode")?, Rc::new(CallMetrics::new()));
    let random = Random::from_seed(rand::random());
    registry.register(calls.durations())?;
    let metrics = NodeMetrics::new(&registry)?;
    metrics.found_corrupt(report.damaged.len());
    let links = LinkOptions {
        own_address: config.peer.clone(),
        join_addresses: config.join_addresses(),
        delivery: metrics.delivery.clone(),
        delay: Duration::from_millis(config.link_delay_millis),
        limits: budget.limits,
        tls: security.outgoing(),
        keys: keys.map(|keys| Rc::new(keys.scheme)),
        hosts: host.map(|host| host.peers.clone()),
        notifier: inbox.notifier().clone(),
    };
    let peers = Peers::new(config.cluster, config.node, random, links);
    let peers = Rc::new(RefCell::new(peers));
    let faults = Faults::new(table, peers.clone(), clock.clone(), injector, inbox.clone());
    let peer_server = PeerServer::new(config.cluster, config.node, inbox.clone(), peers.clone());
    let publisher = Rc::new(CopyPublisher::new(ReplicaCopy::of(&replica, false)));
    let replica = Rc::new(RefCell::new(replica));
    let signing = replica.clone();
    faults.on_lies(move |lies| signing.borrow_mut().set_signer(signer(&consensus, lies)));
    let view = Rc::new(NodeView { replica, clock, config: config.clone(), faults: faults.clone() });
    let progress = Duration::from_millis(config.clients.watch_progress_millis);
    let watches = HubOptions { watches: budget.limits.watches, progress };
    let create_hub = |copy| watch::with_budget(Hub::new(copy, watches), budget.clone());
    let in_flight = InFlightRequests::new(inbox.clone(), budget.clone());
    Ok(NodeParts {
        view,
        reader: CopyReader::new(publisher.subscribe(), create_hub),
        publisher,
        faults,
        config,
        client_url,
        security,
        access: Arc::new(access),
        audit,
        metrics_token,
        in_flight: Rc::new(in_flight),
        operators: Rc::new(InFlightAdminRequests::new(inbox.clone())),
        peers,
        peer_server: Rc::new(peer_server),
        stop: Rc::new(Shutdown::new(inbox.notifier().clone())),
        metrics: Rc::new(metrics),
        calls,
        registry: Rc::new(registry),
        inbox,
    })
}

fn options(config: &NodeConfig, limits: &Limits) -> Options {
    let millis = Duration::from_millis;
    // Two limits are settings as well, which only a lowered limit overrides.
    let lowered = |field: fn(&Limits) -> usize| {
        (field(limits) < field(&Limits::DEFAULT)).then_some(field(limits) as u64)
    };
    // A follower drops a message that exceeds its room in the log, and waits for a repetition.
    let segment_bytes = lowered(|limits| limits.segment_bytes)
        .unwrap_or(config.segment_bytes.max(2 * limits.max_request_bytes as u64));
    let mut consensus = Config::new(config.node, rand::random());
    consensus.election_timeout =
        millis(config.election_timeout_min_millis)..millis(config.election_timeout_max_millis);
    consensus.heartbeat_interval = millis(config.heartbeat_millis);
    consensus.keep_entries = config.keep_entries;
    consensus.lease =
        config.lease_clock_error_millis.map(|error| Lease { clock_error: millis(error) });
    consensus.max_message_bytes = limits.message_bytes.min(segment_bytes as usize / 4);
    consensus.snapshot_chunk_bytes = limits.snapshot_chunk_bytes;
    consensus.cache_bytes = limits.cache_bytes;
    let log = LogOptions { segment_bytes, ..LogOptions::default() };
    Options {
        log,
        max_requests: limits.requests,
        apply_bytes: limits.apply_bytes,
        snapshot_log_bytes: lowered(|limits| limits.snapshot_log_bytes)
            .unwrap_or(config.snapshot_log_bytes),
        keep_log_bytes: config.keep_bytes,
        retention: config.history,
        quota: config.quota,
        stopwatch: Some(monotonic_time),
        discard: |machine| drop(tokio::task::spawn_blocking(|| drop(machine))),
        ..Options::new(config.cluster, consensus)
    }
}

/// Returns the name and the client URLs that this node announces.
fn announcement(config: &NodeConfig, host: Option<&Hosting>) -> Announcement {
    let (name, address) = match host {
        Some(it) => (it.host.short_name().to_owned(), Some(it.advertised_client.to_string())),
        None => (format!("node-{}", config.node), config.grpc.map(|at| at.to_string())),
    };
    let scheme = config.tls.as_ref().map(|tls| tls.mode).unwrap_or_default().scheme();
    let client_urls = address.iter().map(|address| format!("{scheme}://{address}")).collect();
    Announcement { node: config.node, name, client_urls }
}

/// Parts of a node that depend on its core.
pub(super) struct CoreParts<C> {
    /// Keys with which peers prove who they are, if they may lie.
    pub keys: Option<NodeKeys>,
    pub signer: SignerFactory<C>,
    pub inspect: Option<Inspector<C>>,
}

/// Creates the signer of a node that tells the given lies, which are usually none.
type SignerFactory<C> = Box<dyn Fn(&Config, &BTreeSet<Lie>) -> Option<Box<dyn Signer<C>>>>;

/// Function that looks at the core at regular intervals.
type Inspector<C> = Box<dyn FnMut(&C)>;

#[cfg(test)]
mod tests;
