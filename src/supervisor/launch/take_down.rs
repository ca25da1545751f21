//! Taking a cluster down, checking for leftovers, and removing it.

use std::path::PathBuf;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::{GLANCE, LaunchError, Start, connect_or_start, failed, has_nodes, name_of, removal};
use crate::config::ClusterDirectory;
use crate::control::Stopped;
use crate::supervisor::lifecycle::Signal;
use crate::supervisor::process::Process;
use crate::supervisor::receipt::{self, Leftovers};
use crate::supervisor::run::lock;

/// Maximum wait for a supervisor to exit after it took the cluster down, or after SIGKILL.
const END_PATIENCE: Duration = Duration::from_secs(5);

/// Timeout within which a supervisor responds unless it is suspended.
const PROMPT: Duration = Duration::from_secs(1);

/// Result of `down`. Anything in `left` means that it failed.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Receipt {
    pub stopped: Vec<Stopped>,
    #[serde(flatten)]
    pub left: Leftovers,
}

/// Takes the cluster down and checks for leftovers. If the supervisor is dead and nodes run, starts
/// a new one to stop them. Fails with [`LaunchError::NotRunning`] if nothing runs.
pub async fn down(
    directory: &ClusterDirectory,
    grace: Option<Duration>,
) -> Result<Receipt, LaunchError> {
    end_stopped_supervisor(directory).await?;
    // This also applies to a cluster whose state is "down": its supervisor may have died before it
    // stopped all nodes.
    let may = || Ok(has_nodes(directory)? || super::receipt_supervisor(directory)?.is_some());
    let (client, _) = connect_or_start(directory, &Start::default(), may).await?;
    let stopped = client.down(grace).await?;
    drop(client);
    Ok(Receipt { stopped, left: look_until_clean(directory).await? })
}

/// Kills the supervisor if it is suspended (SIGSTOP), because it cannot stop its nodes. A new one
/// can. Returns the pid of the killed process.
pub async fn end_stopped_supervisor(
    directory: &ClusterDirectory,
) -> Result<Option<u32>, LaunchError> {
    let end = async {
        let Some(identity) = receipt::supervisor_of(directory)? else { return Ok(None) };
        let Some(process) = Process::of_identity(&identity)? else { return Ok(None) };
        // A process under a debugger or tracer is often suspended for a moment, but still responds.
        if !process.is_paused() || answers(directory).await {
            return Ok(None);
        }
        process.send(Signal::Kill)?;
        // If the process still exists, connecting to it fails with a reason.
        let _ = timeout(END_PATIENCE, process.ended()).await;
        Ok(Some(identity.pid))
    };
    end.await.map_err(failed("kill the suspended supervisor"))
}

/// True if the supervisor responds at once.
async fn answers(directory: &ClusterDirectory) -> bool {
    let ask = async { super::connect(directory).await.ok()?.status().await.ok() };
    timeout(PROMPT, ask).await.is_ok_and(|status| status.is_some())
}

/// Checks for leftovers until there are none or the time is up: a supervisor needs a moment to exit
/// after its response.
pub async fn look_until_clean(directory: &ClusterDirectory) -> Result<Leftovers, LaunchError> {
    let end = Instant::now() + END_PATIENCE;
    loop {
        let left = receipt::look(directory).map_err(failed("check for leftovers"))?;
        if left.is_clean() || Instant::now() >= end {
            return Ok(left);
        }
        sleep(GLANCE).await;
    }
}

/// Removes a cluster that is down, with all its data.
pub fn purge(directory: &ClusterDirectory) -> Result<(), LaunchError> {
    remove(directory).map(drop)
}

/// Like [`purge`], but returns the directories that remain empty because they are mount points or
/// targets of symbolic links.
pub fn remove(directory: &ClusterDirectory) -> Result<Vec<PathBuf>, LaunchError> {
    directory.check_owner()?;
    let name = name_of(directory);
    if !directory.cluster_toml().exists() {
        return Err(LaunchError::NoSuchCluster { name });
    }
    // Hold the lock until everything is removed, so that the cluster cannot be started meanwhile.
    let _lock = lock(directory).map_err(|_| LaunchError::StillRunning { name: name.clone() })?;
    if has_nodes(directory).unwrap_or(false) {
        return Err(LaunchError::StillRunning { name });
    }
    let path = directory.path();
    // `cluster.toml` is removed last. If the removal fails halfway, it can be repeated.
    removal::remove(path, Some("cluster.toml"))
        .map_err(failed(format!("remove {}", path.display())))
}
