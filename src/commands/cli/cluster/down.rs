//! `kvctl cluster down`: stops a cluster and verifies that nothing is left running.

use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::units::parse_positive_duration;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, Progress};
use kvraft_config::ClusterConfig;
use kvraft_supervisor::launch::{self, LaunchError, ShutdownReport};

/// Stop every node and the supervisor, and verify that nothing is left running
///
/// The data is kept for the next `cluster up`; --purge removes it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster down
  kvctl cluster down --purge            also remove all its data")]
pub struct Down {
    /// Remove the cluster with all its data
    #[arg(long)]
    pub purge: bool,
    /// Remove the cluster even if it is protected
    #[arg(long, requires = "purge")]
    pub yes: bool,
    /// Time between SIGTERM and SIGKILL
    #[arg(long, value_name = "TIME", value_parser = parse_positive_duration)]
    pub grace: Option<Duration>,
}

/// JSON output of the command.
#[derive(Serialize)]
struct ClusterDownOutput<'a> {
    #[serde(flatten)]
    receipt: &'a ShutdownReport,
    purged: bool,
    kept: &'a [PathBuf],
}

pub fn job(command: Down) -> Job {
    let purges = command.purge;
    Job::new(Needs::LocalCluster, command, run)
        .destructive(purges)
        .instead(|_, services, hosts| services.stop_all(hosts))
}

async fn run(global: &Global, command: Down) -> CommandResult {
    let directory = global.cluster().directory()?;
    let config = ClusterConfig::read(&directory.cluster_toml());
    if command.purge && !command.yes && config.is_ok_and(|config| config.protected) {
        let why = format!("the cluster `{}` is protected, so it was not removed", global.name);
        let purge = global.command("cluster down --purge --yes");
        return Err(Failure::failed(why).suggest("to remove it with all its data", purge));
    }
    let progress = Progress::spinner(format!("taking the cluster `{}` down", global.name));
    if let Ok(Some(pid)) = launch::kill_paused_supervisor(&directory).await {
        output::note(format!("the supervisor (process {pid}) was stopped; a new one takes over"));
    }
    let receipt = match launch::down(&directory, command.grace).await {
        Ok(receipt) => receipt,
        // A cluster that is already down can still be checked and purged.
        Err(LaunchError::NotRunning { .. }) => {
            let left = launch::wait_until_clean(&directory).await?;
            if !command.purge && left.is_clean() && global.output == Format::Table {
                output::note(format!("the cluster `{}` was not running", global.name));
            }
            ShutdownReport { stopped: Vec::new(), left }
        }
        Err(error) => return Err(global.cluster().launch_error(&directory, error)),
    };
    drop(progress);
    let purged = command.purge && receipt.left.is_clean();
    // The user may have deleted the directory while the cluster ran.
    let has_data = purged && directory.path().exists();
    let kept = if has_data { launch::remove(&directory)? } else { Vec::new() };
    print(global, &receipt, purged.then_some(&kept[..]))
}

/// Prints the shutdown report and fails if anything is left. `removed` is set if the cluster's data
/// was removed. It lists the directories that were kept, empty.
pub fn print(
    global: &Global,
    receipt: &ShutdownReport,
    removed: Option<&[PathBuf]>,
) -> CommandResult {
    let left = &receipt.left;
    let (purged, kept) = (removed.is_some(), removed.unwrap_or_default());
    match global.output {
        Format::Json => output::json(&ClusterDownOutput { receipt, purged, kept })?,
        Format::Name => {
            receipt.stopped.iter().try_for_each(|s| output::line(s.node.to_string()))?;
        }
        Format::Table => {
            for stopped in &receipt.stopped {
                output::line(format!("node {} {}", stopped.node, stopped.how))?;
            }
            output::line(format!(
                "left: processes {}, sockets {}, ports {}, locks {}",
                left.processes.len(),
                left.sockets.len(),
                left.ports.len(),
                left.locks.len()
            ))?;
            if purged {
                output::line(format!("the cluster `{}` and its data were removed", global.name))?;
            }
            for directory in kept {
                let directory = directory.display();
                output::line(format!(
                    "{directory} was emptied but kept: it is a mount point or a link"
                ))?;
            }
        }
    }
    if left.is_clean() {
        return Ok(0);
    }
    let mut leftovers = Vec::new();
    leftovers.extend(left.processes.iter().map(|pid| format!("process {pid}")));
    leftovers.extend(left.sockets.iter().map(|path| format!("socket {}", path.display())));
    leftovers.extend(left.ports.iter().map(|port| format!("port {port}")));
    leftovers.extend(left.locks.iter().map(|path| format!("lock on {}", path.display())));
    Err(Failure::failed(format!("the cluster is down, but left behind: {}", leftovers.join(", ")))
        .suggest("try again", global.command("cluster down")))
}
