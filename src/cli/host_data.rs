//! Exclusive access to the directory of a standalone node on this machine.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::failure::Failure;
use super::output::{self, Progress};
use kvraft_consensus::types::NodeId;
use kvraft_control::NodeClient;
use kvraft_node::standalone::{DataDirectory, HostError, MaintenanceLock};
use kvraft_node::{DirectoryLock, LockError};

/// Time limit for a node to answer, and to release its directory.
const TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Directory of a standalone node. A node that was running continues when this is dropped.
pub struct HostData {
    pub directory: DataDirectory,
    // In this order, because the node takes the first lock once the second is free.
    _lock: DirectoryLock,
    _maintenance: MaintenanceLock,
}

impl From<HostError> for Failure {
    fn from(error: HostError) -> Failure {
        Failure::failed(error.to_string())
    }
}

impl HostData {
    /// Creates the directory `path` if it is missing.
    pub fn create(path: &Path) -> Result<(), Failure> {
        Ok(DataDirectory::at(path)?.create()?)
    }

    /// Suspends the node in `path`, if one runs. Refuses if it is ready, and so serves clients.
    pub async fn take(path: &Path) -> Result<HostData, Failure> {
        let (directory, shown) = (DataDirectory::at(path)?, path.display());
        let owner = std::fs::metadata(path)
            .map_err(|error| Failure::failed(format!("cannot use {shown}: {error}")))?
            .uid();
        if owner != rustix::process::geteuid().as_raw() {
            let why = format!("{shown} belongs to user {owner}, who could not use our files");
            return Err(Failure::failed(why).next(format!("run this with: sudo -u '#{owner}'")));
        }
        let node = directory.identity()?.map_or(NodeId(0), |identity| identity.node);
        let running = NodeClient::connect(node, &directory.control_socket()).await.ok();
        if let Some(running) = &running
            && running.status(TIMEOUT).await?.ready
        {
            let why = format!("the node in {shown} is ready, so its cluster has a quorum");
            return Err(
                Failure::failed(why).next("hosts that have lost their data join by themselves")
            );
        }
        let _maintenance = directory.begin_maintenance()?;
        if let Some(running) = running {
            output::note(format!("node {node} is suspended until this command ends"));
            // The node may close the connection before it answers.
            let _ = running.shutdown(TIMEOUT).await;
        }
        let (_progress, deadline) =
            (Progress::spinner("waiting for the node"), Instant::now() + TIMEOUT);
        loop {
            match DirectoryLock::take(directory.path()) {
                Ok(_lock) => return Ok(HostData { directory, _lock, _maintenance }),
                Err(LockError::Held { .. }) if Instant::now() < deadline => {
                    sleep(POLL_INTERVAL).await
                }
                Err(error) => return Err(Failure::failed(error.to_string())),
            }
        }
    }
}
