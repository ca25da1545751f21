//! `kvctl cluster`: commands for the cluster as a whole.

mod disk;
pub mod down;
pub mod engine_options;
pub mod etcd;
pub mod events;
pub mod fork;
pub mod health;
pub mod kubernetes;
pub mod list;
pub mod logs;
pub mod options;
mod ports;
pub mod recover;
pub mod restart;
pub mod run;
pub mod settings;
pub mod status;
pub mod tls;
pub mod up;
pub mod upgrade;
pub mod wait;

use std::rc::Rc;

use super::failure::Failure;
use super::{Global, connection, output};
use kvraft_config::ClusterDirectory;
use kvraft_control::health::{ClusterReport, cluster_report};
use kvraft_control::{ClusterStatus, ControlError, NodeClient, NodeState, SupervisorClient};
use kvraft_supervisor::launch::{self, LaunchError, StartOptions};

pub use run::TemporaryCluster;
pub use status::endpoint as short_address;
pub use up::warn_about_size;

/// Subcommands of `kvctl cluster`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl cluster up -n 5
  kvctl cluster status
  kvctl cluster down")]
pub enum Cluster {
    Up(up::Up),
    Run(run::Run),
    Down(down::Down),
    Status(status::Status),
    Wait(wait::Wait),
    List(list::List),
    Restart(restart::Restart),
    Upgrade(upgrade::Upgrade),
    Tls(tls::Tls),
    Logs(logs::Logs),
    Events(events::Events),
    Fork(fork::Fork),
    Recover(recover::Recover),
}

/// Maximum number of attempts if a supervisor accepts the connection and then breaks it.
const MAX_ATTEMPTS: u32 = 3;

const ADOPTED: &str = "the supervisor was gone; a new one has adopted the running nodes";

/// Starts a new supervisor if the old one died, for a command that talks only to the nodes. Without
/// one, nodes that have crashed or whose fault has ended would stay down.
pub async fn replace_dead_supervisor(global: &Global) {
    let Ok(directory) = connection::directory(global) else { return };
    if global.remote.replaces_local_cluster()
        || connection::is_listening(&directory.supervisor_address()).await
    {
        return;
    }
    match launch::connect_or_adopt(&directory, &StartOptions::default()).await {
        Ok((_, true)) => output::note(ADOPTED),
        Err(error @ (LaunchError::NotStarted { .. } | LaunchError::Program(_))) => {
            output::warn(format!("the supervisor is gone, and cannot be replaced: {error}"));
        }
        // The command itself reports a cluster that is down or missing.
        _ => {}
    }
}

/// Connects to the cluster's supervisor and requests the status. Starts a new supervisor if the old
/// one died. One attempt may not suffice: the kernel still accepts connections for a dying process.
async fn connect_with_status(
    global: &Global,
) -> Result<(SupervisorClient, ClusterReport), Failure> {
    let directory = connection::directory(global)?;
    let mut attempts = 0;
    loop {
        attempts += 1;
        let (supervisor, adopted) = launch::connect_or_adopt(&directory, &StartOptions::default())
            .await
            .map_err(|error| explain(global, &directory, error))?;
        match cluster_report(&supervisor).await {
            Err(ControlError::Broken { .. }) if attempts < MAX_ATTEMPTS => {}
            Err(error) => return Err(error.into()),
            Ok(report) => {
                if adopted {
                    output::note(ADOPTED);
                }
                return Ok((supervisor, report));
            }
        }
    }
}

/// Connects to the cluster's supervisor. Starts a new one if the old one died.
pub async fn supervisor(global: &Global) -> Result<SupervisorClient, Failure> {
    Ok(connect_with_status(global).await?.0)
}

/// Returns the options for a command that ignores the endpoints in the environment.
fn without_endpoints(global: &Global) -> Global {
    Global { remote: Default::default(), ..global.clone() }
}

/// Connects to `node` for admin requests.
pub async fn node_client(global: &Global, node: &NodeState) -> Result<Rc<NodeClient>, Failure> {
    Ok(match &global.remote.attachment {
        Some(attachment) => attachment.admin(node.node).await?,
        None => Rc::new(NodeClient::connect(node.node, &node.control).await?),
    })
}

/// Requests the status of the cluster from its supervisor.
pub async fn status(global: &Global) -> Result<ClusterStatus, Failure> {
    Ok(report(global).await?.status)
}

/// Requests the status and the health of the cluster from its supervisor.
async fn report(global: &Global) -> Result<ClusterReport, Failure> {
    Ok(connect_with_status(global).await?.1)
}

/// Converts a launch error into a failure that names the cluster.
fn explain(global: &Global, directory: &ClusterDirectory, error: LaunchError) -> Failure {
    match error {
        LaunchError::NoSuchCluster { .. } => connection::no_cluster(global, directory),
        LaunchError::NotRunning { .. } => connection::not_running(global),
        other => other.into(),
    }
}
