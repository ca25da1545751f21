//! Client side of the supervisor: creates a cluster, starts its supervisor, waits for it and takes
//! it down. This code runs in `kvctl` and in tests.
//!
//! # Special cases
//!
//! - *Two concurrent `up` commands.* Exactly one of them creates `cluster.toml`. If both start a
//!   supervisor, one gets the lock and the other one exits. Both clients then connect to the first.
//! - *The supervisor was killed and the nodes still run.* The next command starts a new supervisor,
//!   which adopts them: [`connect_or_adopt`].
//! - *The supervisor exits during its start.* The client stops waiting and reports the end of its
//!   output.

use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::engine::node_processes;
use super::leak_check;
use super::state::{Mode, StateError, StateFile};
use crate::failure::Failure;
use kvraft_config::in_use::{self, CopiedInUse};
use kvraft_config::{Address, ClusterDirectory, ConfigError, LayoutError};
use kvraft_control::{ControlError, SupervisorClient};
use kvraft_host::process::spawn::{
    ProgramNotFound, detached, last_lines_from, open_stderr_file, program,
};
use kvraft_host::process::{self as process, Process, ProcessList};

mod create;
mod disk_reserve;
mod election;
mod joining_ports;
mod leftovers;
mod own_endpoints;
mod ports;
mod relocation;
pub(super) mod removal;
mod take_down;
mod version_check;
mod wait;

pub use create::{DEFAULT_NODES, RequestedSettings, create, with_requested};
pub(crate) use election::leader_timeout;
pub use election::{wait_for_election, with_leader};
pub(crate) use joining_ports::assign_chosen_ports;
pub use leftovers::prepare_directory;
pub use own_endpoints::has_endpoint;
pub(crate) use ports::chosen_addresses;
pub use ports::{PortList, Ports, check_ports};
pub(crate) use relocation::{FORMER_PATHS_FILE, update_paths};
pub use take_down::{
    ShutdownReport, down, kill_paused_supervisor, purge, remove, wait_until_clean,
};
pub use wait::{Until, has_started, is_reached, wait, wait_for};

/// Polling interval for conditions without a notification.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Maximum wait for a supervisor to respond after its start.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// Error of creating, reaching, starting or stopping a cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LaunchError {
    /// The cluster exists with other settings than requested. Nothing was changed.
    #[error("cluster `{name}` exists with {what} {existing}, but you asked for {asked}: {advice}")]
    Differs { name: String, what: &'static str, existing: String, asked: String, advice: String },
    /// Another process holds a port that was chosen for the cluster. Nothing was started.
    #[error(
        "port {port} was chosen for {what}, but {who} is using it: stop that process, or choose \
         another port with --{key}-port"
    )]
    PortTaken { port: u16, what: String, who: String, key: &'static str },
    /// The cluster is a copy, and its nodes would connect to those of the original.
    #[error(
        "this is a copy of the cluster in {}, and its log contains the original's peer ports: make \
         the copy with `kvctl snapshot save` and `kvctl snapshot restore`, or remove the original",
        original.display()
    )]
    CopyOverTcp { original: PathBuf },
    #[error(transparent)]
    Copied(#[from] CopiedInUse),
    /// The files are intact, but this program cannot read them.
    #[error(
        "a newer kvraft{build} wrote {} (format version {version}), but this is kvraft {}: use the \
         newer one", path.display(), kvraft_host::observe::VERSION
    )]
    Newer { path: PathBuf, build: String, version: u64 },
    #[error("there is no cluster `{name}`: `kvctl cluster up --name {name}` creates one")]
    NoSuchCluster { name: String },
    #[error("cluster `{name}` is not running: `kvctl cluster up --name {name}` starts it")]
    NotRunning { name: String },
    #[error("the supervisor of `{name}` did not start: {why}")]
    NotStarted { name: String, why: String },
    /// The cluster is up, but not all nodes became ready in time.
    #[error("cluster `{name}` is not ready after {patience:?}: {why}")]
    NotReady { name: String, patience: Duration, why: String },
    /// A node cannot run, so the client stops waiting.
    #[error("cluster `{name}`: {why}")]
    NodeFailed { name: String, why: String },
    #[error("cluster `{name}` is still running: take it down first")]
    StillRunning { name: String },
    #[error(transparent)]
    Layout(#[from] LayoutError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Program(#[from] ProgramNotFound),
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error("cannot {what}: {source}")]
    Io { what: String, source: io::Error },
}

impl From<LaunchError> for Failure {
    fn from(error: LaunchError) -> Failure {
        match error {
            LaunchError::Differs { .. } => Failure::usage(error.to_string()),
            LaunchError::NotReady { .. } => Failure::no_quorum(error.to_string()),
            LaunchError::Control(error) => error.into(),
            LaunchError::Copied(error) => error.into(),
            other => Failure::failed(other.to_string()),
        }
    }
}

fn failed(what: impl Into<String>) -> impl FnOnce(io::Error) -> LaunchError {
    let what = what.into();
    move |source| LaunchError::Io { what, source }
}

/// Returns the name of the cluster in `directory`, for messages.
fn name_of(directory: &ClusterDirectory) -> String {
    let name = directory.path().file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

/// Connects to the running supervisor. Fails with [`LaunchError::NotRunning`] or
/// [`LaunchError::NoSuchCluster`] if there is none.
pub async fn connect(directory: &ClusterDirectory) -> Result<SupervisorClient, LaunchError> {
    directory.check_owner()?;
    match SupervisorClient::connect(&directory.supervisor_address()).await {
        Ok(client) if !is_abandoned(directory, &client).await => Ok(client),
        Ok(_) | Err(ControlError::Unreachable { .. }) => {
            let name = name_of(directory);
            Err(match directory.cluster_toml().exists() {
                true => LaunchError::NotRunning { name },
                false => LaunchError::NoSuchCluster { name },
            })
        }
        Err(error) => Err(error.into()),
    }
}

/// True if `client` reached the socket of a dead supervisor. A child that the supervisor has just
/// forked keeps that socket open until it executes its program, which resets the connection.
async fn is_abandoned(directory: &ClusterDirectory, client: &SupervisorClient) -> bool {
    let recorded = StateFile::read(directory).ok().flatten().and_then(|state| state.supervisor);
    // A supervisor in another PID namespace looks dead too, but it answers.
    recorded.is_some_and(|supervisor| matches!(supervisor.is_alive(), Ok(false)))
        && matches!(client.status().await, Err(ControlError::Broken { .. }))
}

/// Connects to the supervisor. If there is none but nodes of the cluster still run, starts a new
/// supervisor, which adopts them. The second value is true if it was started.
pub async fn connect_or_adopt(
    directory: &ClusterDirectory,
    options: &StartOptions,
) -> Result<(SupervisorClient, bool), LaunchError> {
    // Another command may be starting the supervisor at this moment. But the supervisor of a
    // cluster that was taken down is exiting, and a new one would start the nodes again.
    let may = || {
        Ok(is_meant_to_run(directory)?
            && (has_nodes(directory)?
                || has_faults(directory)?
                || find_supervisor(directory)?.is_some()))
    };
    connect_or_start(directory, options, may).await
}

/// Like [`connect_or_adopt`], but starts a supervisor whenever the cluster was not taken down. This
/// is for clients that rely on the cluster while they inject faults: those may have killed every
/// node, so that none is left to adopt.
pub async fn connect_or_resume(
    directory: &ClusterDirectory,
    options: &StartOptions,
) -> Result<(SupervisorClient, bool), LaunchError> {
    connect_or_start(directory, options, || is_meant_to_run(directory)).await
}

async fn connect_or_start(
    directory: &ClusterDirectory,
    options: &StartOptions,
    may_start: impl FnOnce() -> Result<bool, LaunchError>,
) -> Result<(SupervisorClient, bool), LaunchError> {
    let connected = connect(directory).await;
    if matches!(connected, Err(LaunchError::NotRunning { .. })) {
        version_check::check(directory)?;
        relocation::update_paths(directory)?;
        if may_start()? {
            return Ok((start(directory, options).await?, true));
        }
    }
    Ok((connected?, false))
}

fn find_supervisor(directory: &ClusterDirectory) -> Result<Option<process::Identity>, LaunchError> {
    leak_check::supervisor_of(directory).map_err(failed("look for a supervisor"))
}

/// True if nodes of the cluster run.
fn has_nodes(directory: &ClusterDirectory) -> Result<bool, LaunchError> {
    let Some(state) = StateFile::read(directory)? else { return Ok(false) };
    let processes = ProcessList::read().map_err(failed("look for nodes"))?;
    for id in state.nodes.keys() {
        let found = node_processes(&processes, &directory.node(*id));
        if !found.map_err(failed("look for nodes"))?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// True if faults from this boot are recorded. They may have killed every node, and only a
/// supervisor can end them.
fn has_faults(directory: &ClusterDirectory) -> Result<bool, LaunchError> {
    let Some(state) = StateFile::read(directory)? else { return Ok(false) };
    let boot = process::boot().map_err(failed("read the boot id"))?;
    let is_current = state.supervisor.is_some_and(|supervisor| supervisor.boot == boot);
    Ok(is_current && state.mode == Mode::Up && !state.chaos.faults.is_empty())
}

/// True if the cluster was not taken down, according to its state file.
fn is_meant_to_run(directory: &ClusterDirectory) -> Result<bool, LaunchError> {
    Ok(StateFile::read(directory)?.is_some_and(|state| state.mode == Mode::Up))
}

/// Options for starting a supervisor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartOptions {
    /// Process whose exit takes the cluster down and ends the supervisor.
    pub until_exit_of: Option<u32>,
    /// If true, the cluster's directory is removed afterwards.
    pub throw_away: bool,
}

/// Returns the directory by the path that its state file contains. Several paths may lead to it
/// through symbolic links, and must not be treated as different clusters.
fn recorded_directory(directory: &ClusterDirectory) -> ClusterDirectory {
    let state = StateFile::read(directory).ok().flatten();
    let known = state.iter().flat_map(StateFile::live).find_map(|(_, node)| match &node.client {
        // `<directory>/nodes/<id>/client.sock`
        Address::Unix(socket) => ClusterDirectory::at(socket.ancestors().nth(3)?).ok(),
        Address::Tcp(_) => None,
    });
    let is_here = |known: &ClusterDirectory| {
        let known = process::inode(known.path());
        known.is_some() && known == process::inode(directory.path())
    };
    known.filter(is_here).unwrap_or_else(|| directory.resolved())
}

/// Connects to the supervisor of the cluster in `directory`, which must have been created. If there
/// is none, starts one that is detached from this process and logs to `supervisor.log`.
pub async fn start(
    directory: &ClusterDirectory,
    options: &StartOptions,
) -> Result<SupervisorClient, LaunchError> {
    if let Ok(client) = connect(directory).await {
        return Ok(client);
    }
    leftovers::end_orphans(directory).await?;
    disk_reserve::maintain(directory);
    version_check::check(directory)?;
    relocation::update_paths(directory)?;
    if !has_nodes(directory)? {
        in_use::check(directory.path())?;
    }
    ports::apply(directory)?;
    let name = name_of(directory);
    let log = directory.supervisor_log();
    let logged = open_stderr_file(&log)
        .and_then(|file| Ok(file.metadata()?.len()))
        .map_err(failed(format!("write {}", log.display())))?;
    let mut command = Command::new(program("kvsupd")?);
    let known = recorded_directory(directory);
    command.arg("--directory").arg(known.path()).current_dir(known.path());
    if let Some(pid) = options.until_exit_of {
        command.arg("--until-exit-of").arg(pid.to_string());
        command.args(options.throw_away.then_some("--throw-away"));
    }
    let child = detached(command, &log).map_err(failed("start kvsupd"))?;
    let process = Process::of_child(child).map_err(failed("watch kvsupd"))?;
    // Watch the process in any case, so that it is reaped while this process lives.
    let mut end = tokio::task::spawn_local(async move { process.ended().await });
    let deadline = Instant::now() + START_TIMEOUT;
    let mut exit = None;
    loop {
        match connect(directory).await {
            Err(LaunchError::NotRunning { .. }) => {}
            other => return other,
        }
        let why = match exit {
            // A supervisor that lost the race for the lock exits at once, and the other one may
            // need more time.
            Some(exit) if find_supervisor(directory)?.is_none() => {
                let output = last_lines_from(&log, logged, 5);
                Some(format!("it exited ({exit}): {output} (its log: {})", log.display()))
            }
            _ if Instant::now() >= deadline => {
                Some(format!("no answer within {START_TIMEOUT:?} (its log: {})", log.display()))
            }
            _ => None,
        };
        if let Some(why) = why {
            return Err(LaunchError::NotStarted { name, why });
        }
        let next_poll = Instant::now() + POLL_INTERVAL;
        match exit {
            Some(_) => tokio::time::sleep_until(next_poll).await,
            None => {
                if let Ok(Ok(Ok(ended))) = timeout_at(next_poll, &mut end).await {
                    exit = Some(ended);
                }
            }
        }
    }
}
