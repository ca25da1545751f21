//! The end of processes that no supervisor can stop, because files of their cluster are gone.

use std::io;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::{LaunchError, POLL_INTERVAL, failed, name_of};
use crate::cluster_processes::{self, ClusterProcess, Role};
use crate::directory_lock::lock;
use crate::leak_check;
use crate::state::{Mode, StateFile};
use kvraft_config::{ClusterDirectory, ignore_not_found};
use kvraft_control::Stopped;
use kvraft_host::process::Identity;
use kvraft_text::advice::Kvctl;

/// Maximum wait for a supervisor to write a deleted `cluster.toml` again.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(10);

fn find(directory: &ClusterDirectory) -> Result<Vec<ClusterProcess>, LaunchError> {
    cluster_processes::of(directory).map_err(failed("look for the cluster's processes"))
}

/// Ends a process, with SIGKILL after `grace`. Returns how it has ended.
async fn stop(identity: &Identity, grace: Duration) -> io::Result<String> {
    match kvraft_host::process::stop(std::slice::from_ref(identity), grace).await {
        Ok(false) => Ok("stopped".to_owned()),
        Ok(true) => Ok(format!("killed after {grace:?}")),
        Err(error) if error.kind() != io::ErrorKind::TimedOut => Err(error),
        Err(_) => Ok(format!("still there: pid {}", identity.pid)),
    }
}

/// Stops the processes that pass `test`. Returns the nodes among them, or `None` if none ran.
async fn stop_all(
    directory: &ClusterDirectory,
    grace: Duration,
    test: impl Fn(&ClusterProcess) -> bool,
) -> Result<Option<Vec<Stopped>>, LaunchError> {
    let find = || Ok::<Vec<_>, LaunchError>(find(directory)?.into_iter().filter(&test).collect());
    let found = find()?;
    if found.is_empty() {
        return Ok(None);
    }
    // The supervisor ends first, because it would restart the nodes.
    for supervisor in found.iter().filter(|it| it.role == Role::Supervisor) {
        stop(&supervisor.identity, Duration::ZERO).await.map_err(failed("end the supervisor"))?;
    }
    let others = find()?;
    let ends = join_all(others.iter().map(|it| stop(&it.identity, grace))).await;
    let mut stopped = Vec::new();
    for (process, how) in others.iter().zip(ends) {
        let how = how.map_err(failed(format!("end process {}", process.identity.pid)))?;
        if let Role::Node(node) = process.role {
            stopped.push(Stopped { node, how });
        }
    }
    stopped.sort_by_key(|stopped| stopped.node);
    // A member of etcd has two processes.
    stopped.dedup_by_key(|stopped| stopped.node);
    Ok(Some(stopped))
}

/// Ends the processes of a deleted cluster that had the same path. Returns true if there were any.
pub(super) async fn end_orphans(directory: &ClusterDirectory) -> Result<bool, LaunchError> {
    // This runs after the search, so that a cluster that another command has just created is safe.
    let is_empty = || !directory.cluster_toml().exists() && !directory.nodes().exists();
    let ended = stop_all(directory, Duration::ZERO, |it| it.is_orphan || is_empty()).await?;
    if ended.is_some() {
        leak_check::kill_sidecars(directory).map_err(failed("end Prometheus and Grafana"))?;
    }
    Ok(ended.is_some())
}

/// Makes sure that a new cluster is not created over a running one. Returns true if it has ended
/// the processes of a deleted cluster.
pub async fn prepare_directory(directory: &ClusterDirectory) -> Result<bool, LaunchError> {
    let had_orphans = end_orphans(directory).await?;
    let deadline = Instant::now() + RESTORE_TIMEOUT;
    loop {
        let running = find(directory)?;
        if running.is_empty() || directory.cluster_toml().exists() {
            return Ok(had_orphans);
        }
        if running.iter().all(|it| it.role != Role::Supervisor) || Instant::now() >= deadline {
            let down = Kvctl::named(name_of(directory)).command("cluster down");
            let why = format!(
                "it is missing, but the cluster's nodes still run: restore it, or stop them with \
                 `{down}`"
            );
            let what = format!("read {}", directory.cluster_toml().display());
            return Err(failed(what)(io::Error::other(why)));
        }
        sleep(POLL_INTERVAL * 10).await;
    }
}

/// Takes a cluster down whose supervisor cannot start. Returns `None` if nothing of it ran.
pub(super) async fn down_without_supervisor(
    directory: &ClusterDirectory,
    grace: Duration,
) -> Result<Option<Vec<Stopped>>, LaunchError> {
    let stopped = stop_all(directory, grace, |_| true).await?;
    leak_check::kill_sidecars(directory).map_err(failed("end Prometheus and Grafana"))?;
    // If another process has the lock, the files are its business.
    let Ok(_lock) = lock(directory) else { return Ok(stopped) };
    let left = leak_check::find_leaks(directory).map_err(failed("check for leftovers"))?;
    if !left.processes.is_empty() {
        return Ok(stopped);
    }
    for socket in &left.sockets {
        let removed = ignore_not_found(std::fs::remove_file(socket));
        removed.map_err(failed(format!("remove {}", socket.display())))?;
    }
    if let Ok(Some(state)) = StateFile::read(directory)
        && state.mode == Mode::Up
    {
        StateFile { mode: Mode::Down, ..state }.write(&directory.supervisor_json())?;
    }
    Ok(stopped)
}
