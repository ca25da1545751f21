//! Taking a cluster down, checking for leftovers, and removing it.

use std::path::PathBuf;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::leftovers::down_without_supervisor;
use super::{
    LaunchError, POLL_INTERVAL, StartOptions, connect_or_start, failed, has_nodes, name_of, removal,
};
use crate::directory_lock::lock;
use crate::leak_check::{self, LeakReport};
use crate::state::StateFile;
use crate::{relay_process, rescue};
use kvraft_config::{ClusterDirectory, Supervision};
use kvraft_control::Stopped;

/// Maximum wait for a supervisor to exit after it took the cluster down.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for a supervisor that has closed its sockets to end. That of a temporary cluster first
/// removes its files, which may hold gigabytes.
const PURGE_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout within which a supervisor responds unless it is suspended.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Result of `down`. Anything in `left` means that it failed.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ShutdownReport {
    pub stopped: Vec<Stopped>,
    #[serde(flatten)]
    pub left: LeakReport,
}

/// Takes the cluster down and checks for leftovers. If the supervisor is dead and nodes run, starts
/// a new one to stop them. If none can start, signals them itself.
///
/// Fails with [`LaunchError::NotRunning`] if nothing runs.
pub async fn down(
    directory: &ClusterDirectory,
    grace: Option<Duration>,
) -> Result<ShutdownReport, LaunchError> {
    kill_paused_supervisor(directory).await?;
    // This also applies to a cluster whose state is "down": its supervisor may have died before it
    // stopped all nodes.
    let has_relay = || relay_process::running(directory).is_ok_and(|found| !found.is_empty());
    let may =
        || Ok(has_nodes(directory)? || has_relay() || super::find_supervisor(directory)?.is_some());
    let stopped = match connect_or_start(directory, &StartOptions::default(), may).await {
        Ok((client, _)) => client.down(grace).await?,
        Err(error @ (LaunchError::Layout(_) | LaunchError::Control(_))) => return Err(error),
        Err(error @ LaunchError::Newer { .. }) => return Err(error),
        Err(error) => {
            let grace = grace.unwrap_or(Supervision::default().stop_grace());
            down_without_supervisor(directory, grace).await?.ok_or(error)?
        }
    };
    Ok(ShutdownReport { stopped, left: wait_until_clean(directory).await? })
}

/// Kills the supervisor if it is suspended (SIGSTOP), because it cannot stop its nodes. A new one
/// can. Returns the pid of the killed process.
pub async fn kill_paused_supervisor(
    directory: &ClusterDirectory,
) -> Result<Option<u32>, LaunchError> {
    let end = async {
        let Some(identity) = leak_check::supervisor_of(directory)? else { return Ok(None) };
        // A process under a debugger or tracer is often suspended for a moment, but still responds.
        if !identity.is_stopped() || is_responsive(directory).await {
            return Ok(None);
        }
        // If the process still exists, connecting to it fails with a reason.
        let _ = kvraft_host::process::stop(std::slice::from_ref(&identity), Duration::ZERO).await;
        Ok(Some(identity.pid))
    };
    end.await.map_err(failed("kill the suspended supervisor"))
}

/// True if the supervisor responds at once.
async fn is_responsive(directory: &ClusterDirectory) -> bool {
    let ask = async { super::connect(directory).await.ok()?.status().await.ok() };
    timeout(PROBE_TIMEOUT, ask).await.is_ok_and(|status| status.is_some())
}

/// Checks for leftovers until there are none or the time is up: a supervisor needs a moment to exit
/// after its response.
pub async fn wait_until_clean(directory: &ClusterDirectory) -> Result<LeakReport, LaunchError> {
    let check = async || leak_check::find_leaks(directory).map_err(failed("check for leftovers"));
    repeat_until_clean(directory, check).await
}

async fn repeat_until_clean(
    directory: &ClusterDirectory,
    mut check: impl AsyncFnMut() -> Result<LeakReport, LaunchError>,
) -> Result<LeakReport, LaunchError> {
    let began = Instant::now();
    loop {
        // A check can take seconds on a busy machine, and what it saw first may be gone by its end.
        let waited = began.elapsed();
        let left = check().await?;
        if left.is_clean() {
            return Ok(left);
        }
        let supervisor = leak_check::supervisor_of(directory).ok().flatten();
        let is_only_supervisor = supervisor.is_some_and(|it| left.processes == [it.pid]);
        let is_ending =
            left.sockets.is_empty() && (left.locks == [directory.path()] || is_only_supervisor);
        let limit = if is_ending { PURGE_TIMEOUT } else { EXIT_TIMEOUT };
        if waited >= limit {
            return Ok(left);
        }
        sleep(POLL_INTERVAL).await;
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
    if let Ok(Some(state)) = StateFile::read(directory) {
        // A supervisor that was killed has left this directory.
        let _ = rescue::remove_unused(directory, state.cluster);
    }
    let path = directory.path();
    // `cluster.toml` is removed last. If the removal fails halfway, it can be repeated.
    removal::remove(path, Some("cluster.toml"))
        .map_err(failed(format!("remove {}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_check_that_begins_after_the_timeout_reports_leftovers() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = ClusterDirectory::at(temporary.path().join("a")).unwrap();
        let socket = LeakReport { sockets: vec!["supervisor.sock".into()], ..Default::default() };
        for last in [LeakReport::default(), socket.clone()] {
            let mut reports = [socket.clone(), last.clone()].into_iter();
            let slow_check = async || {
                tokio::time::advance(EXIT_TIMEOUT).await;
                Ok(reports.next().unwrap())
            };
            assert_eq!(repeat_until_clean(&directory, slow_check).await.unwrap(), last);
        }
    }
}
