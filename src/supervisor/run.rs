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

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use fs2::FileExt;
use tokio::signal::unix::{SignalKind, signal};

use super::byzantine;
use super::certificates;
use super::console::{Console, Token, TokenError};
use super::daemon::{Phase, Supervisor};
use super::events::EventLog;
use super::metrics::Metrics;
use super::monitoring::Sidecar;
use super::node_actions::remove_sockets;
use super::process::{self, Identity, Process};
use super::server::SupervisorService;
use super::spawn::{ProgramNotFound, program};
use super::state::{Mode, StateError, StateFile};
use super::status::SupervisorProbe;
use kvraft_api::observe::{
    HttpAccess, HttpError, HttpLimits, HttpServer, MetricError, MetricsToken, Registry, TlsMetrics,
};
use kvraft_api::origin_policy::OriginPolicy;
use kvraft_api::rpc::{Limits, Server, ServerOptions, TransportError, listen};
use kvraft_engine::config::{
    ClusterConfig, ClusterDirectory, ConfigError, LayoutError, TlsMode, create_file,
};
use kvraft_schema::control_capnp::supervisor;

const LOG_TARGET: &str = "kvraft::supervisor::run";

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

/// Error that prevents a supervisor from running.
#[derive(Debug, thiserror::Error)]
pub enum SupervisorError {
    #[error("another supervisor is running in {}", directory.display())]
    AlreadyRunning { directory: PathBuf },
    #[error("there is no cluster in {}: create one with `kvctl cluster up`", directory.display())]
    NoCluster { directory: PathBuf },
    #[error(transparent)]
    Layout(#[from] LayoutError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Program(#[from] ProgramNotFound),
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(transparent)]
    Metric(#[from] MetricError),
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error("cannot {what}: {source}")]
    Io { what: String, source: io::Error },
}

fn failed(what: impl Into<String>) -> impl FnOnce(io::Error) -> SupervisorError {
    let what = what.into();
    move |source| SupervisorError::Io { what, source }
}

/// Outcome of a supervisor that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SupervisorExit {
    /// The cluster is down.
    Down,
    /// The nodes keep running, and the next supervisor adopts them.
    NodesRunOn,
}

/// Locks the cluster's directory. The lock is held as long as the file is open.
pub(super) fn lock(directory: &ClusterDirectory) -> Result<File, SupervisorError> {
    let path = directory.path();
    let file = File::open(path).map_err(failed(format!("open {}", path.display())))?;
    // Called by path: the standard library has a method of the same name with different errors.
    match FileExt::try_lock_exclusive(&file) {
        Ok(()) => Ok(file),
        Err(error) if error.kind() == fs2::lock_contended_error().kind() => {
            Err(SupervisorError::AlreadyRunning { directory: path.to_owned() })
        }
        Err(error) => Err(failed(format!("lock {}", path.display()))(error)),
    }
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
    let kvnode = program("kvnode")?;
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
    let startup_events = prepare(directory, &config, &mut state, &found)?;
    let http = state.http;
    let supervisor = Supervisor::new(
        directory.clone(),
        config,
        state,
        events,
        kvnode,
        options.foreground,
        metrics,
    );
    for (kind, detail) in startup_events {
        supervisor.record_event(None, kind, &detail);
    }
    let configured = supervisor.configure_tls(supervisor.config.tls);
    configured.map_err(io::Error::other).map_err(failed("serve TLS"))?;
    let tls_metrics = TlsMetrics::new(&registry, vec![("http", supervisor.acceptor.clone())])?;
    let metrics_token = MetricsToken::read(&supervisor.config.clients).map_err(io::Error::other);
    let metrics_token = metrics_token.map_err(failed("serve metrics"))?;
    let token = Token::read_or_make(&directory.console_token())?;
    let listener = listen(&directory.supervisor_address())?;
    let console = Rc::new(Console::new(supervisor.clone(), token));
    let http = HttpServer::start_with(
        http,
        HttpLimits::default(),
        registry,
        Rc::new(SupervisorProbe(supervisor.clone(), tls_metrics)),
        Some(console.clone()),
        HttpAccess {
            policy: OriginPolicy::new(&supervisor.config.clients),
            acceptor: supervisor.acceptor.clone(),
            routes_need_certificate: false,
            metrics_token,
        },
    )?;
    bring_up(&supervisor, found);
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn_local(console.renew_token());
    tasks.spawn_local(supervisor.clone().renew_certificates());
    tasks.spawn_local(supervisor.clone().run_timers());
    tasks.spawn_local(supervisor.clone().persist_state());
    tasks.spawn_local(supervisor.clone().expire_faults());
    tasks.spawn_local(supervisor.clone().collect_evidence());
    tasks.spawn_local(supervisor.clone().maintain_targets());
    tasks.spawn_local(supervisor.clone().poll_alerts());
    tasks.spawn_local(supervisor.clone().sample_throughput());
    for which in Sidecar::ALL {
        tasks.spawn_local(supervisor.clone().supervise_sidecar(which));
    }
    let ids: Vec<_> = supervisor.inner.borrow().nodes.keys().copied().collect();
    ids.into_iter().for_each(|id| supervisor.start_polling(id));
    supervisor.wait_for_adopted_nodes().await;

    let limits = Limits::default();
    let options = ServerOptions { whom: "operators", max_connections: 64, limits };
    let server = Server::new(listener, options);
    let counters = server.counters();
    let control = supervisor.clone();
    tasks.spawn_local(server.run(move || {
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
        () = wait_until_down(&supervisor) => SupervisorExit::Down,
        () = owner_ended => {
            supervisor.down(None).await;
            SupervisorExit::Down
        }
        _ = terminate.recv() => handle_signal(&supervisor, "SIGTERM").await,
        _ = interrupt.recv() => handle_signal(&supervisor, "SIGINT").await,
    };
    // Let the client that requested this receive the response before the connection closes.
    let drain = async {
        while counters.open.get() > 0 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    if ended == SupervisorExit::Down {
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, drain).await;
    }
    tasks.shutdown().await;
    http.stop().await;
    Ok(ended)
}

/// Handles a signal: ends the cluster in the foreground, and only this process in the background.
async fn handle_signal(supervisor: &Rc<Supervisor>, name: &str) -> SupervisorExit {
    if supervisor.foreground || supervisor.inner.borrow().phase != Phase::Up {
        tracing::info!(target: LOG_TARGET, "{name}: taking the cluster down");
        supervisor.down(None).await;
        return SupervisorExit::Down;
    }
    supervisor.record_event(None, "supervisor-stopped", &format!("{name}; the nodes keep running"));
    supervisor.wait_until_saved().await;
    SupervisorExit::NodesRunOn
}

async fn wait_until_down(supervisor: &Rc<Supervisor>) {
    let mut updates = supervisor.updates();
    while !matches!(supervisor.inner.borrow().phase, Phase::Down(_)) {
        if updates.changed().await.is_err() {
            return;
        }
    }
}

/// Returns `None` if the process has already exited.
fn watch_owner(pid: u32) -> Result<Option<Process>, SupervisorError> {
    let watched = Identity::of(pid).and_then(|identity| match identity {
        Some(identity) => Process::of_identity(&identity),
        None => Ok(None),
    });
    watched.map_err(failed(format!("watch process {pid}")))
}

type RunningNodes = Vec<(kvraft_consensus::types::NodeId, Process)>;

/// Returns the nodes that are already running.
fn find_nodes(
    directory: &ClusterDirectory,
    state: &StateFile,
) -> Result<RunningNodes, SupervisorError> {
    let look = |id, record: &super::state::NodeRecord| -> io::Result<Option<Process>> {
        if let Some(identity) = &record.process
            && let Some(process) = Process::of_identity(identity)?
        {
            return Ok(Some(process));
        }
        let toml = directory.node(id).node_toml();
        for identity in process::running("kvnode", &toml)? {
            if let Some(process) = Process::of_identity(&identity)? {
                return Ok(Some(process));
            }
        }
        Ok(None)
    };
    let mut found = Vec::new();
    for (id, record) in state.live() {
        let process = look(id, record).map_err(failed(format!("look for node {id}")))?;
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
) -> Result<Vec<(&'static str, String)>, SupervisorError> {
    let mut startup_events = Vec::new();
    let boot = process::boot().map_err(failed("read the boot id"))?;
    let runs = |id| found.iter().any(|(found, _)| *found == id);
    if let Some(last) = &state.supervisor {
        if last.boot != boot {
            startup_events.push((
                "stale-state",
                "the machine was restarted: all processes are gone".to_owned(),
            ));
        } else if state.mode == Mode::Up {
            let nodes = found.len();
            startup_events.push(("supervisor-replaced", format!("found {nodes} nodes running")));
        }
    }
    for port in state.replace_taken_ports(|id| !runs(id))? {
        startup_events.push(("port-changed", port));
    }
    for (id, record) in &mut state.nodes {
        if state.mode == Mode::Down {
            (record.stay_down, record.given_up) = (false, None);
        }
        if !runs(*id) {
            record.process = None;
        }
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
        && let Err(error) = certificates::provide(directory, config, Some(state))
    {
        // The existing certificates may suffice, for example on a full disk.
        tracing::error!(target: LOG_TARGET, "cannot issue certificates: {error}");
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
    startup_events.push(("supervisor-started", format!("pid {}", std::process::id())));
    Ok(startup_events)
}

/// Adopts the running nodes and starts the missing ones.
fn bring_up(supervisor: &Rc<Supervisor>, found: RunningNodes) {
    for (id, process) in found {
        supervisor.adopt(id, process);
    }
    let records = supervisor.inner.borrow().state.nodes.clone();
    for (id, record) in records {
        match record {
            _ if supervisor
                .inner
                .borrow()
                .nodes
                .get(&id)
                .is_some_and(|it| it.process.is_some()) => {}
            record if record.stay_down => {}
            record => match record.given_up {
                Some(why) => supervisor.transition(id, |node, _| {
                    node.given_up(why);
                    Vec::new()
                }),
                None => supervisor.transition(id, |node, _| node.up()),
            },
        }
    }
}
