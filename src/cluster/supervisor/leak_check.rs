//! Check for leftovers of a cluster that is down.
//!
//! The check queries the system rather than the supervisor: running processes (`/proc`), socket
//! files in the directory, assigned ports that still accept connections, and the lock.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::cluster_processes;
use super::directory_lock::{SupervisorError, lock};
use super::engine::node_processes;
use super::relay_process;
use super::state::StateFile;
use crate::monitoring::Sidecar;
use crate::monitoring::files::MonitoringPaths;
use kvraft_config::{Address, ClusterDirectory, ignore_not_found};
use kvraft_host::process::port_holder::pid_of_holder;
use kvraft_host::process::{self as process, Identity, ProcessList};

/// Timeout of a connection to a local port, which is accepted at once or not at all.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(200);

/// Leftovers of a cluster that is down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeakReport {
    /// Pids of running nodes, supervisors, and Prometheus and Grafana.
    pub processes: Vec<u32>,
    pub sockets: Vec<PathBuf>,
    /// Ports at which a process of the cluster accepts connections.
    pub ports: Vec<SocketAddr>,
    /// Directories that are still locked.
    pub locks: Vec<PathBuf>,
}

impl LeakReport {
    /// True if nothing is left.
    pub fn is_clean(&self) -> bool {
        *self == LeakReport::default()
    }
}

/// Looks for leftovers. If the directory does not exist, only processes can be left.
pub fn find_leaks(directory: &ClusterDirectory) -> io::Result<LeakReport> {
    let mut leaks = LeakReport::default();
    let mut found = Vec::from_iter(supervisor_of(directory)?);
    let state = StateFile::read(directory).ok().flatten();
    let ids: Vec<_> = state.iter().flat_map(|state| state.nodes.keys().copied()).collect();
    let processes = ProcessList::read()?;
    for id in ids {
        found.extend(node_processes(&processes, &directory.node(id))?);
    }
    found.extend(relay_process::running(directory)?);
    found.extend(sidecars(&processes, directory)?);
    found.extend(cluster_processes::of(directory)?.into_iter().map(|process| process.identity));
    let pids: BTreeSet<u32> = found.iter().map(|identity| identity.pid).collect();
    leaks.processes = pids.into_iter().collect();
    // The directory of a temporary cluster may vanish during the check.
    ignore_not_found(sockets(directory.path(), &mut leaks.sockets))?;
    match lock(directory) {
        Ok(_) => {}
        Err(SupervisorError::AlreadyRunning { directory }) => leaks.locks.push(directory),
        Err(SupervisorError::Io { source, .. }) => ignore_not_found(Err(source))?,
        Err(error) => return Err(io::Error::other(error.to_string())),
    }
    if let Some(state) = state {
        let mut ports = vec![state.http];
        let ops = state.ops.as_ref();
        ports.extend(Sidecar::ALL.iter().filter_map(|it| Some(ops?.record(*it)?.at)));
        for (_, node) in state.live() {
            ports.push(node.http);
            ports.extend(node.grpc);
            for address in [&node.peer, &node.client] {
                ports.extend(match address {
                    Address::Tcp(address) => Some(*address),
                    Address::Unix(_) => None,
                });
            }
        }
        ports.retain(|port| TcpStream::connect_timeout(port, CONNECT_TIMEOUT).is_ok());
        // Another program may take a port as soon as the cluster has released it.
        let is_own = |pid| leaks.processes.contains(&pid) || has_argument_in(pid, directory.path());
        ports.retain(|port| pid_of_holder(*port).is_some_and(is_own));
        leaks.ports = ports;
    }
    Ok(leaks)
}

fn sidecars(processes: &ProcessList, directory: &ClusterDirectory) -> io::Result<Vec<Identity>> {
    let mut found = Vec::new();
    for which in Sidecar::ALL {
        for program in which.programs() {
            found.extend(processes.running(program, &MonitoringPaths::of(directory).mark(which))?);
        }
    }
    Ok(found)
}

/// Kills the cluster's Prometheus and Grafana.
pub(crate) fn kill_sidecars(directory: &ClusterDirectory) -> io::Result<()> {
    sidecars(&ProcessList::read()?, directory)?.iter().try_for_each(Identity::kill)
}

/// True if the process was started with a path in `directory`, as a renamed `kvnode` would be.
fn has_argument_in(pid: u32, directory: &Path) -> bool {
    let arguments = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let mut paths = arguments.split(|byte| *byte == 0).map(OsStr::from_bytes).map(Path::new);
    paths.any(|path| path.starts_with(directory))
}

fn sockets(directory: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            ignore_not_found(sockets(&entry.path(), found))?;
        } else if kind.is_socket() {
            found.push(entry.path());
        }
    }
    Ok(())
}

/// Returns the running supervisor of the cluster in `directory`, if there is one.
pub fn supervisor_of(directory: &ClusterDirectory) -> io::Result<Option<Identity>> {
    // Neither source is complete. A supervisor that has just started may not be in the state file
    // yet, and one that was started by hand with `--name` does not have the directory among its
    // arguments.
    if let Some(found) = process::running("kvsupd", directory.path())?.into_iter().next() {
        return Ok(Some(found));
    }
    let recorded = StateFile::read(directory).ok().flatten().and_then(|state| state.supervisor);
    match recorded {
        Some(recorded) if recorded.pid != std::process::id() && recorded.is_alive()? => {
            Ok(Some(recorded))
        }
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn leaked_sockets_and_locks_are_found_and_a_missing_directory_is_clean() {
        // The standard library cannot use a socket with a long path, which `TMPDIR` may have.
        let temporary = tempfile::tempdir_in("/tmp").unwrap();
        let directory = ClusterDirectory::at(temporary.path().join("a")).unwrap();
        assert!(find_leaks(&directory).unwrap().is_clean());
        fs::create_dir_all(directory.path().join("nodes/1")).unwrap();
        assert!(find_leaks(&directory).unwrap().is_clean());
        let socket = directory.path().join("nodes/1/peer.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let held = lock(&directory).unwrap();
        let leaks = find_leaks(&directory).unwrap();
        assert_eq!(leaks.sockets, [socket]);
        assert_eq!(leaks.locks, [directory.path()]);
        drop((listener, held));
        assert!(find_leaks(&directory).unwrap().locks.is_empty());
    }
}
