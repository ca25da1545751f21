//! `kvctl cluster list`: lists the clusters of this user on this machine.

use std::time::Duration;

use serde::Serialize;
use tokio::time::timeout;

use crate::Global;
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, Table};
use kvraft_config::{ClusterConfig, ClusterDirectory, ClusterName, Home};
use kvraft_control::{ClusterStatus, State, SupervisorClient};

/// Time limit for each supervisor, so that a paused or overloaded one does not hold up the list.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// List the clusters on this machine
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster list
  for name in $(kvctl cluster list -o name); do kvctl --name $name cluster down; done")]
pub struct List {}

/// JSON output of the command.
#[derive(Serialize)]
struct ClusterListOutput {
    clusters: Vec<ClusterRow>,
}

#[derive(Serialize)]
struct ClusterRow {
    name: ClusterName,
    state: &'static str,
    nodes: Option<u32>,
    running: usize,
    leader: Option<kvraft_types::NodeId>,
    transport: Option<&'static str>,
    directory: std::path::PathBuf,
}

pub fn job(command: List) -> Job {
    Job::new(Needs::NoCluster, command, run)
        .instead(|global, _, _| vec![format!("list the hosts: {}", global.command("member list"))])
}

async fn run(global: &Global, _: List) -> CommandResult {
    let home = Home::from_environment()?;
    let mut clusters = Vec::new();
    for (name, directory) in home.list()? {
        clusters.push(row(name, &directory).await);
    }
    match global.output {
        Format::Json => output::json(&ClusterListOutput { clusters })?,
        Format::Name => clusters.iter().try_for_each(|c| output::verbatim(c.name.as_str()))?,
        Format::Table if clusters.is_empty() => {
            output::note(format!("there is no cluster in {}", home.path().display()));
        }
        Format::Table => print_table(&clusters)?,
    }
    Ok(0)
}

async fn row(name: ClusterName, directory: &ClusterDirectory) -> ClusterRow {
    let config = ClusterConfig::read(&directory.cluster_toml());
    let status = timeout(STATUS_TIMEOUT, status(directory)).await;
    let state = match (&status, &config) {
        (Ok(Some(_)), _) => "running",
        (Err(_), _) => "unresponsive",
        (Ok(None), Ok(_)) => "down",
        (Ok(None), Err(_)) => "unreadable",
    };
    let status = status.ok().flatten();
    let running = |status: &ClusterStatus| {
        status.nodes.iter().filter(|node| node.state == State::Running).count()
    };
    ClusterRow {
        name,
        state,
        nodes: config.as_ref().ok().map(|config| config.nodes),
        running: status.as_ref().map_or(0, running),
        leader: status.as_ref().and_then(|status| status.leader),
        transport: config.as_ref().ok().map(|config| config.transport.as_str()),
        directory: directory.path().to_owned(),
    }
}

async fn status(directory: &ClusterDirectory) -> Option<ClusterStatus> {
    let client = SupervisorClient::connect(&directory.supervisor_address()).await.ok()?;
    client.status().await.ok()
}

fn print_table(clusters: &[ClusterRow]) -> Result<(), Failure> {
    let mut table = Table::new(&["name", "state", "nodes", "leader", "transport", "directory"])
        .optional(&["directory", "transport"]);
    for cluster in clusters {
        let none = || "-".to_owned();
        table.add_row([
            cluster.name.to_string(),
            cluster.state.to_owned(),
            cluster.nodes.map_or_else(none, |nodes| format!("{}/{nodes}", cluster.running)),
            cluster.leader.map_or_else(none, |leader| leader.to_string()),
            cluster.transport.map_or_else(none, str::to_owned),
            cluster.directory.display().to_string(),
        ]);
    }
    table.print()
}
