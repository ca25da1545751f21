//! `kvctl cluster run`: runs a command with a temporary cluster.
//!
//! # Edge cases
//!
//! - *Ctrl-C.* The command decides how to exit (see `subprocess`). The cluster is removed
//!   afterwards.
//! - *kvctl itself is killed.* The supervisor watches this process. When it exits, for any reason,
//!   the supervisor removes everything and exits. A guard ends the command (see `subprocess`).

use std::ffi::OsString;
use std::time::Duration;

use super::kubernetes::{self, Launcher};
use super::options::ClusterOptions;
use super::up::warn_about_size;
use crate::Global;
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::common::output_files::redirect_runs;
use crate::common::subprocess;
use crate::common::temporary_cluster::TemporaryCluster;
use crate::common::units::parse_positive_duration;
use crate::common::variables::variables;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::Progress;
use kvraft_config::Home;

/// Name of the command as a client of the API server.
const ADMIN: &str = "admin";

/// Run a command with a temporary cluster
///
/// The command finds the cluster through KVRAFT_ENDPOINTS (or KVRAFT_HOME and KVRAFT_NAME, which
/// kvctl itself reads). Programs for etcd find it through ETCDCTL_ENDPOINTS. When the command ends,
/// the cluster is removed with all its data, and kvctl returns the exit code of the command. If
/// kvctl is killed, the command and the cluster end too.
///
/// With --kubernetes, an API server uses the cluster as the client kube-apiserver. The command
/// reaches it through KUBECONFIG, as the client admin. If the server exits before the command, the
/// exit code is 5.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster run -- kvctl put a 1
  kvctl cluster run -n 5 -- sh -c 'kvctl import data.jsonl && kvctl bench'
  kvctl cluster run --set timings.heartbeat_millis=20 --keep-failed -- pytest
  kvctl cluster run --kubernetes -- kubectl get namespaces
  kvctl cluster run -- cargo test")]
pub struct Run {
    #[command(flatten)]
    pub cluster: ClusterOptions,

    /// Time limit for all nodes to become ready
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
    /// If the command fails, keep the directory with the data and logs of the cluster
    #[arg(long)]
    pub keep_failed: bool,

    /// Command to run, with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

pub fn job(command: Run) -> Job {
    Job::new(Needs::NoCluster, command, run).with_own_cluster()
}

async fn run(global: &Global, command: Run) -> CommandResult {
    let mut interrupt = Interrupt::new()?;
    let mut config = command.cluster.config(global)?;
    let launcher = command.cluster.kubernetes.then(Launcher::new).transpose()?;
    let engine = command.cluster.engine.resolve(&mut config, &command.cluster.settings).await?;
    warn_about_size(config.nodes as usize, config.fault_model());
    let mut cluster = TemporaryCluster::new(&config, &engine)?;
    cluster.is_kept = command.keep_failed;
    // The command also runs for a user who has no home directory.
    if let Ok(outer) = Home::from_environment() {
        redirect_runs(&cluster.directory, &outer).map_err(|error| {
            Failure::failed(format!("cannot prepare {}: {error}", cluster.home.path().display()))
        })?;
    }
    let outcome = async {
        let start = async {
            let status = cluster.start(config.nodes, command.timeout).await?;
            let Some(launcher) = &launcher else { return Ok((status, None)) };
            let _progress = Progress::spinner("starting the API server");
            let server = launcher.start(&cluster.directory, &status, &[ADMIN.to_owned()]).await?;
            Ok::<_, Failure>((status, Some(server)))
        };
        let (status, server) = tokio::select! {
            started = start => started?,
            () = interrupt.wait() => return Err(Failure::new(Exit::Interrupted, "interrupted")),
        };
        let mut child = subprocess::command(&command.command)?;
        child.env("KVRAFT_HOME", cluster.home.path()).envs(variables(&status, None)?);
        child.envs(server.iter().flat_map(|server| server.files().variables(ADMIN)));
        let code = subprocess::wait(&mut subprocess::spawn(child)?).await?;
        kubernetes::stop(server).await.map(|()| code)
    };
    let outcome = outcome.await;
    cluster.is_kept &= !matches!(outcome, Ok(0));
    cluster.tear_down(outcome).await
}
