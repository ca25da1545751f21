//! Main function of the supervisor.
//!
//! # Start
//!
//! A supervisor finds its cluster in one of four conditions:
//!
//! 1. *New.* Only `cluster.toml` exists. The supervisor assigns ports, writes `supervisor.json` and
//!    starts the nodes.
//! 2. *Down.* Nothing runs. It starts all nodes, including those that an operator had stopped
//!    before the cluster went down.
//! 3. *The previous supervisor died and the nodes run.* It adopts each process in `supervisor.json`
//!    whose boot, pid and start time still match. It also adopts processes that only `/proc` shows,
//!    because the previous supervisor may have died between spawning a node and recording it. The
//!    nodes keep running without interruption. Missing nodes are started, unless an operator
//!    stopped them or the supervisor gave them up.
//! 4. *The machine was restarted.* The boot id differs, so no recorded process matches. The
//!    supervisor removes leftover sockets and continues as in 3.
//!
//! # End
//!
//! `down` stops the nodes first. In the foreground, SIGTERM and SIGINT do the same. In the
//! background, they end only the supervisor, and the nodes keep running. The lock is on the
//! directory itself, and the kernel releases it however the supervisor ends.
//!
//! The cluster also goes down if its [directory is gone](crate::directory_watch).

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use super::cluster::Cluster;
use super::daemon::Supervisor;
use super::directory_lock::{SupervisorError, failed, lock};
use super::directory_watch::DirectoryWatch;
use super::events::EventLog;
use super::launcher::Launcher;
use super::metrics::Metrics;
use super::node_actions::remove_sockets;
use super::server::SupervisorService;
use super::state::{Mode, StateFile};
use super::status::SupervisorProbe;
use super::status_poll::Poller;
use super::throughput::sample_throughput;
use super::{byzantine, certificate_set, engine};
use super::{health_events, launch};
use crate::console::{Console, Token};
use crate::rescue;
use kvraft_config::settings::migration::migrate;
use kvraft_config::{
    ClusterConfig, ClusterDirectory, ConfigError, TlsMode, applied, create_file, in_use,
    steady_clock,
};
use kvraft_control::EventKind;
use kvraft_host::observe::origin_policy::OriginPolicy;
use kvraft_host::observe::{HttpAccess, HttpError, HttpServer, MetricsToken, Registry, TlsMetrics};
use kvraft_host::process::port_holder::is_taken;
use kvraft_host::process::port_reservation::PortClaims;
use kvraft_host::process::program::Program;
use kvraft_host::process::spawn::program;
use kvraft_host::process::{self as process, Identity, Process};
use kvraft_rpc::{KeptSocket, Limits, Server, ServerOptions, listen};
use kvraft_schema::control_capnp::supervisor;

/// Maximum wait for the last responses to be sent.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Options of a supervisor.
#[derive(Clone, Debug)]
pub struct Options {
    /// Directory of the cluster, which contains `cluster.toml`.
    pub directory: ClusterDirectory,
    /// If true, SIGINT and SIGTERM take the nodes down.
    pub foreground: bool,
    /// Process whose exit takes the nodes down and ends the supervisor.
    pub until_exit_of: Option<u32>,
}

/// Outcome of a supervisor that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SupervisorExit {
    /// The cluster is down.
    Down,
    /// The nodes keep running, and the next supervisor adopts them.
    NodesRunOn,
}

/// Runs the supervisor until the cluster is taken down or a signal arrives. Must be called inside a
/// `LocalSet`.
pub async fn run(options: Options) -> Result<SupervisorExit, SupervisorError> {
    let directory = &options.directory;
    directory.check_owner()?;
    if !directory.cluster_toml().exists() {
        return Err(SupervisorError::NoCluster { directory: directory.path().to_owned() });
    }
    let _lock = lock(directory)?;
    // This process holds the lock: no other supervisor writes to the directory.
    let config = ClusterConfig::read(&directory.cluster_toml())?;
    let supported = engine::of(directory.path()).check_config(&config);
    supported.map_err(|why| ConfigError::wrong(&directory.cluster_toml(), why.to_string()))?;
    let kvnode = Program::at(program("kvnode")?);
    let owner = match options.until_exit_of {
        Some(pid) => Some(watch_owner(pid)?),
        None => None,
    };
    let mut terminate = signal(SignalKind::terminate()).map_err(failed("listen for SIGTERM"))?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(failed("listen for SIGINT"))?;

    let registry = Rc::new(Registry::new("kvsupd")?);
    let metrics = Metrics::new(&registry)?;
    let events = EventLog::open(directory).map_err(failed("open the history"))?;
    let mut state = StateFile::read_or_new(&config, directory)?;
    let found = find_nodes(directory, &state)?;
    if found.is_empty()
        && let Err(error) = migrate(&directory.cluster_toml())
    {
        // The side files stay in effect, for example on a full disk.
        tracing::warn!("cannot move all settings into cluster.toml: {error}");
    }
    let mut ports = PortClaims::default();
    let startup_events = prepare(directory, &config, &mut state, &found, &mut ports)?;
    let http = state.http;
    let (starts, requested_starts) = tokio::sync::mpsc::unbounded_channel();
    let cluster = Cluster::new(directory.clone(), config, state, events, metrics);
    cluster.ports.replace(ports);
    cluster.claim_ports();
    let supervisor = Supervisor::new(cluster, starts, options.foreground);
    let Supervisor { cluster, nodes, tls, leadership, faults, membership, .. } = &*supervisor;
    for (kind, detail) in startup_events {
        cluster.record(None, kind, detail);
    }
    let configured = tls.configure_tls(cluster.config().tls);
    configured.map_err(io::Error::other).map_err(failed("serve TLS"))?;
    let tls_metrics = TlsMetrics::new(&registry, vec![("http", tls.acceptor.clone())]);
    let metrics_token = MetricsToken::read(&cluster.config().clients).map_err(io::Error::other);
    let metrics_token = metrics_token.map_err(failed("serve metrics"))?;
    let token = Token::read_or_make(&directory.console_token())?;
    let listener = listen(&directory.supervisor_address())?;
    let console = Rc::new(Console::new(supervisor.clone(), token));
    if !http.ip().is_loopback() {
        return Err(HttpError::NotLoopback(http).into());
    }
    let (http, access) = HttpServer::start_changeable(
        http,
        crate::console::http_limits(),
        registry,
        Rc::new(SupervisorProbe(supervisor.clone(), tls_metrics)),
        Some(console.clone()),
        HttpAccess {
            policy: OriginPolicy::new(&cluster.config().clients),
            acceptor: tls.acceptor.clone(),
            routes_need_certificate: false,
            metrics_token,
        },
    )?;
    let launcher = Rc::new(Launcher {
        cluster: cluster.clone(),
        nodes: nodes.clone(),
        tls: tls.clone(),
        leadership: leadership.clone(),
        distributor: faults.distributor.clone(),
        effects: faults.effects.clone(),
        kvnode,
    });
    let poller = Rc::new(Poller {
        cluster: cluster.clone(),
        nodes: nodes.clone(),
        leadership: leadership.clone(),
        distributor: faults.distributor.clone(),
    });
    bring_up(&launcher, found);
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn_local(launcher.run_starts(requested_starts));
    tasks.spawn_local(follow_settings(supervisor.clone(), access));
    tasks.spawn_local(poller.poll_nodes());
    tasks.spawn_local(membership.clone().converge());
    tasks.spawn_local(console.renew_token(directory.console_token()));
    tasks.spawn_local(tls.clone().renew_certificates());
    tasks.spawn_local(nodes.clone().run_timers());
    tasks.spawn_local(cluster.clone().persist_state());
    tasks.spawn_local(faults.clone().maintain_faults());
    tasks.spawn_local(faults.clients.clone().run());
    tasks.spawn_local(byzantine::collect_evidence(cluster.clone()));
    tasks.spawn_local(supervisor.monitoring.clone().run());
    tasks.spawn_local(sample_throughput(nodes.clone(), supervisor.throughput.clone()));
    tasks.spawn_local(health_events::record_changes(supervisor.clone()));
    nodes.wait_for_adopted_nodes().await;
    let limits = Limits::default();
    let options = ServerOptions { whom: "operators", max_connections: 64, limits };
    let mut server = Server::new(listener, options);
    let mut watch = DirectoryWatch::new(tls.clone(), KeptSocket::of(&mut server));
    let counters = server.counters();
    let control = supervisor.clone();
    tasks.spawn_local(server.run(move |_| {
        let client: supervisor::Client = capnp_rpc::new_client(SupervisorService(control.clone()));
        client.client
    }));

    let owner_ended = async {
        match &owner {
            Some(Some(owner)) => drop(owner.ended().await),
            // The process has already exited.
            Some(None) => {}
            None => std::future::pending().await,
        }
    };
    let ended = tokio::select! {
        _ = supervisor.wait_until_down() => SupervisorExit::Down,
        () = owner_ended => {
            supervisor.down(None).await;
            SupervisorExit::Down
        }
        () = watch.run() => {
            tracing::warn!("the directory is gone: taking the cluster down");
            supervisor.down(None).await;
            SupervisorExit::Down
        }
        _ = terminate.recv() => handle_signal(&supervisor, "SIGTERM").await,
        _ = interrupt.recv() => handle_signal(&supervisor, "SIGINT").await,
    };
    watch.finish().await;
    if ended == SupervisorExit::Down {
        // Let the client that requested this receive the response before the connection closes.
        cluster.updates.wait_until(DRAIN_TIMEOUT, || counters.open.get() == 0).await;
    }
    tasks.shutdown().await;
    http.stop().await;
    // The next supervisor may start as soon as the lock is released.
    cluster.ports.take();
    if !cluster.has_directory() {
        let gone = io::Error::other("it was deleted or moved, so the cluster is down");
        return Err(failed(format!("use {}", directory.path().display()))(gone));
    }
    if ended == SupervisorExit::Down {
        in_use::clear(directory.path());
        let _ = rescue::remove_unused(directory, cluster.config().id);
    }
    Ok(ended)
}

/// Passes each edit of the settings to the parts that keep a copy. Runs forever.
async fn follow_settings(supervisor: Rc<Supervisor>, access: Rc<RefCell<HttpAccess>>) {
    let cluster = &supervisor.cluster;
    let mut updates = cluster.updates.subscribe();
    let mut old = cluster.config();
    while updates.changed().await.is_ok() {
        let new = cluster.config();
        if new.supervisor != old.supervisor {
            for node in supervisor.nodes.table.borrow_mut().values_mut() {
                node.lifecycle.set_policy(new.supervisor.clone());
            }
        }
        if new.clients != old.clients
            && let Ok(token) = MetricsToken::read(&new.clients)
        {
            access.borrow_mut().policy = OriginPolicy::new(&new.clients);
            access.borrow_mut().metrics_token = token;
            // A new version of its settings restarts Prometheus, which then sends the token.
            cluster.state_mut().ops.iter_mut().for_each(|ops| ops.version += 1);
            cluster.mark_dirty();
        }
        old = new;
    }
}

/// Handles a signal: ends the cluster in the foreground, and only this process in the background.
async fn handle_signal(supervisor: &Rc<Supervisor>, name: &str) -> SupervisorExit {
    if supervisor.foreground || supervisor.cluster.check_up().is_err() {
        tracing::info!("{name}: taking the cluster down");
        supervisor.down(None).await;
        return SupervisorExit::Down;
    }
    supervisor.traffic.close().await;
    let detail = format!("{name}; the nodes keep running");
    supervisor.cluster.record(None, EventKind::SupervisorStopped, detail);
    supervisor.cluster.wait_until_saved().await;
    SupervisorExit::NodesRunOn
}

/// Returns `None` if the process has already exited.
fn watch_owner(pid: u32) -> Result<Option<Process>, SupervisorError> {
    let watched = Identity::of(pid).and_then(|identity| match identity {
        Some(identity) => Process::of_identity(&identity),
        None => Ok(None),
    });
    watched.map_err(failed(format!("watch process {pid}")))
}

type RunningNodes = Vec<(kvraft_types::NodeId, Process)>;

/// Returns the nodes that are already running.
fn find_nodes(
    directory: &ClusterDirectory,
    state: &StateFile,
) -> Result<RunningNodes, SupervisorError> {
    let engine = engine::driver_of(directory.path());
    let mut found = Vec::new();
    for (id, record) in state.live() {
        let process = engine.main_process(record.process.as_ref(), &directory.node(id));
        let process = process.map_err(failed(format!("look for node {id}")))?;
        found.extend(process.map(|process| (id, process)));
    }
    Ok(found)
}

/// Writes all files that must exist before the first node starts. Returns events for the history.
fn prepare(
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    state: &mut StateFile,
    found: &RunningNodes,
    ports: &mut PortClaims,
) -> Result<Vec<(EventKind, String)>, SupervisorError> {
    let mut startup_events = Vec::new();
    let boot = process::boot().map_err(failed("read the boot id"))?;
    let runs = |id| found.iter().any(|(found, _)| *found == id);
    if let Some(last) = &state.supervisor {
        if last.boot != boot {
            let detail = "the machine was restarted: all processes are gone".to_owned();
            startup_events.push((EventKind::StaleState, detail));
        } else if state.mode == Mode::Up {
            let detail = format!("found {} nodes running", found.len());
            startup_events.push((EventKind::SupervisorReplaced, detail));
        }
    }
    if found.is_empty() {
        in_use::check(directory.path())?;
    }
    steady_clock::publish(directory.path());
    let chosen = launch::chosen_addresses(directory, state);
    // The user may choose a port that another cluster has claimed for a stopped node.
    let is_lost = |at| !ports.claim(at) && (!chosen.contains(&at) || is_taken(at));
    for change in state.replace_ports(|id| !runs(id), is_lost)? {
        startup_events.push((EventKind::PortChanged, change));
    }
    for (id, record) in &mut state.nodes {
        if state.mode == Mode::Down {
            (record.stay_down, record.given_up) = (false, None);
        }
        if !runs(*id) {
            record.process = None;
        }
    }
    if state.mode == Mode::Down && !state.chaos.faults.is_empty() {
        // The cluster went down without a supervisor that could end its faults.
        state.chaos.faults.clear();
        state.chaos.version += 1;
    }
    state.mode = Mode::Up;
    state.supervisor = Some(Identity::of_self().map_err(failed("identify this process"))?);
    // Write the state before anything else: node directories without a state file would be an error
    // at the next start.
    state.write(&directory.supervisor_json())?;
    let members = directory.members_toml();
    match create_file(&members, state.members().to_commented_toml().as_bytes()) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
            return Err(failed(format!("write {}", members.display()))(error));
        }
        _ => {}
    }
    if config.tls.mode != TlsMode::Off
        && let Err(error) = certificate_set::provide(directory, config, Some(state))
    {
        // The existing certificates may suffice, for example on a full disk.
        tracing::error!("cannot issue certificates: {error}");
    }
    for id in state.live().map(|(id, _)| id) {
        let node_directory = directory.node(id);
        node_directory.create()?;
        if !runs(id) {
            remove_sockets(&node_directory);
        }
        state.write_node_config(config, directory, id)?;
    }
    byzantine::provide_keys(directory, config, state).map_err(failed("provide the nodes' keys"))?;
    in_use::set(directory.path());
    if let Err(error) = applied::record(directory, config) {
        tracing::warn!("cannot record the applied settings: {error}");
    }
    startup_events.push((EventKind::SupervisorStarted, format!("pid {}", std::process::id())));
    Ok(startup_events)
}

/// Adopts the running nodes and starts the missing ones.
fn bring_up(launcher: &Rc<Launcher>, found: RunningNodes) {
    let nodes = &launcher.nodes;
    for (id, process) in found {
        launcher.adopt(id, process);
    }
    let records = nodes.cluster.state().nodes.clone();
    for (id, record) in records {
        match record {
            _ if nodes.process(id).is_some() => {}
            record if record.stay_down => {}
            record => match record.given_up {
                Some(why) => nodes.transition(id, |node, _| {
                    node.given_up(why);
                    Vec::new()
                }),
                None => nodes.transition(id, |node, _| node.up()),
            },
        }
    }
}
