//! `kvctl cluster run`: runs a command with a temporary cluster.
//!
//! # Edge cases
//!
//! - *Ctrl-C.* The command decides how to exit (see `subprocess`). The cluster is removed
//!   afterwards.
//! - *kvctl itself is killed.* The supervisor watches this process. When it exits, for any reason,
//!   the supervisor removes everything and exits.

use std::ffi::OsString;
use std::io;
use std::time::Duration;

use tempfile::TempDir;
use tokio::process::Child;

use super::up::warn_about_size;
use crate::env::{file_variables, tls_files, variables};
use crate::failure::{CommandResult, Exit, Failure};
use crate::interrupt::Interrupt;
use crate::output::{self, Progress};
use crate::tls_options::{CA_VARIABLE, CERTIFICATE_VARIABLE, KEY_VARIABLE};
use crate::units::parse_positive_duration;
use crate::verify::output_files::redirect_runs;
use crate::{Global, subprocess};
use kvraft_config::{ClusterConfig, ClusterDirectory, Home, MAX_NODES, TlsMode, Transport};
use kvraft_consensus::Algorithm;
use kvraft_control::ClusterStatus;
use kvraft_supervisor::launch::{self, LaunchError, RequestedSettings, StartOptions, Until};

/// Run a command with a temporary cluster
///
/// The command finds the cluster through KVRAFT_ENDPOINTS (or KVRAFT_HOME and KVRAFT_NAME, which
/// kvctl itself reads). Programs for etcd find it through ETCDCTL_ENDPOINTS. When the command ends,
/// the cluster is removed with all its data, and kvctl returns the exit code of the command.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster run -- kvctl put a 1
  kvctl cluster run -n 5 -- sh -c 'kvctl import data.jsonl && kvctl bench'
  kvctl cluster run -- cargo test")]
pub struct Run {
    /// Number of nodes; --consensus bft needs at least 4
    #[arg(short, long, default_value_t = 3, value_name = "N",
          default_value_if("consensus", "bft", "4"),
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_NODES)))]
    pub nodes: u32,
    /// Consensus algorithm; bft tolerates nodes that lie
    #[arg(long, default_value = "raft", value_name = "raft|bft")]
    pub consensus: Algorithm,
    /// Transport between nodes, and from clients to nodes
    #[arg(long, default_value = "unix", value_name = "unix|tcp")]
    pub transport: Transport,
    /// Require TLS and client certificates on every TCP port
    #[arg(long)]
    pub tls: bool,
    /// Time limit for all nodes to become ready
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
    /// Command to run, with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

pub async fn run(global: &Global, command: Run) -> CommandResult {
    let mut interrupt = Interrupt::new()?;
    let nodes = super::initial_nodes(Some(command.nodes), command.consensus, command.nodes)?;
    let mut config = ClusterConfig::new(global.name.clone(), nodes);
    config.consensus = command.consensus;
    warn_about_size(config.nodes as usize, config.fault_model());
    config.transport = command.transport;
    config.tls.mode = if command.tls { TlsMode::Require } else { TlsMode::Off };
    let cluster = TemporaryCluster::new(&config)?;
    // The command also runs for a user who has no home directory.
    if let Ok(outer) = Home::from_environment() {
        redirect_runs(&cluster.directory, &outer).map_err(|error| {
            Failure::failed(format!("cannot prepare {}: {error}", cluster.home.path().display()))
        })?;
    }
    let started = tokio::select! {
        started = cluster.start(command.nodes, command.timeout) => started,
        () = interrupt.wait() => Err(Failure::new(Exit::Interrupted, "interrupted")),
    };
    let outcome = match started {
        Ok(status) => run_command(global, &cluster.home, &status, &command.command).await,
        Err(failure) => Err(failure),
    };
    cluster.tear_down(outcome).await
}

/// Temporary cluster. It is removed with all its data after use, or when this process exits.
pub struct TemporaryCluster {
    temp_dir: TempDir,
    home: Home,
    pub directory: ClusterDirectory,
}

impl TemporaryCluster {
    /// Creates the cluster without starting it.
    pub fn new(config: &ClusterConfig) -> Result<TemporaryCluster, Failure> {
        let temp_dir = TempDir::with_prefix("kvraft-run-").map_err(|error| {
            Failure::failed(format!("cannot create a temporary directory: {error}"))
                .next("set TMPDIR to a writable directory")
        })?;
        let home = Home::at(temp_dir.path())?;
        let directory = home.cluster(&config.name);
        launch::create(&home, config, &RequestedSettings::default())?;
        Ok(TemporaryCluster { temp_dir, home, directory })
    }

    /// Returns the options for its supervisor, which removes the cluster when this process exits.
    pub fn start_options() -> StartOptions {
        StartOptions { until_exit_of: Some(std::process::id()), throw_away: true }
    }

    /// Starts the cluster and waits until it is ready.
    pub async fn start(&self, nodes: u32, timeout: Duration) -> Result<ClusterStatus, Failure> {
        let _progress = Progress::spinner(format!("starting {}", crate::output::nodes(nodes)));
        let supervisor = launch::start(&self.directory, &TemporaryCluster::start_options()).await?;
        Ok(launch::wait(&supervisor, Until::Ready, timeout, |_| {}).await?)
    }

    /// Stops and removes the cluster. Returns `outcome`, the outcome of its use, unless the removal
    /// fails.
    pub async fn tear_down<T>(self, outcome: Result<T, Failure>) -> Result<T, Failure> {
        let down = take_down(&self.directory).await;
        let removed = self.temp_dir.close();
        let code = outcome?;
        down?;
        match removed {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(Failure::failed(format!("cannot remove the cluster's data: {error}")))
            }
            _ => Ok(code), // a supervisor that exited by itself has already removed it
        }
    }
}

/// Runs the command and returns its exit code.
async fn run_command(
    global: &Global,
    home: &Home,
    status: &ClusterStatus,
    command: &[OsString],
) -> CommandResult {
    subprocess::wait(&mut spawn(global, home, status, command)?).await
}

fn spawn(
    global: &Global,
    home: &Home,
    status: &ClusterStatus,
    command: &[OsString],
) -> Result<Child, Failure> {
    let endpoints: Vec<String> = status.nodes.iter().map(|node| node.client.to_string()).collect();
    let tls = tls_files(status)?;
    let mut variables = variables(status, tls.as_ref());
    let names = [CA_VARIABLE, CERTIFICATE_VARIABLE, KEY_VARIABLE];
    variables.extend(file_variables(tls.as_ref(), names));
    let mut command = subprocess::command(command)?;
    command
        .env("KVRAFT_NAME", global.name.as_str())
        .env("KVRAFT_HOME", home.path())
        .env("KVRAFT_ENDPOINTS", endpoints.join(","))
        .envs(variables.into_iter().map(|it| (it.name, it.value)));
    subprocess::spawn(command)
}

async fn take_down(directory: &ClusterDirectory) -> Result<(), Failure> {
    let _progress = Progress::spinner("taking the cluster down");
    match launch::down(directory, None).await {
        Ok(receipt) if receipt.left.is_clean() => Ok(()),
        Ok(receipt) => {
            let left = &receipt.left;
            output::warn(format!("left behind: {left:?}"));
            Err(Failure::failed("the temporary cluster did not shut down completely"))
        }
        Err(LaunchError::NotRunning { .. } | LaunchError::NoSuchCluster { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
