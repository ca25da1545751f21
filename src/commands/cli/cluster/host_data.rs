//! Commands that replace the data of a standalone node on this machine: exclusive access to its
//! directory, and the answers of the other hosts.

use std::fs::{File, TryLockError};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::Global;
use crate::failure::Failure;
use crate::output::{self, Progress};
use kvraft_config::{HostPort, PEER_PORT};
use kvraft_control::NodeClient;
use kvraft_host::discovery::ask_other_hosts;
use kvraft_host::node_files::DataDirectory;
use kvraft_host::node_files::DirectoryLock;
use kvraft_host::node_files::LockError;
use kvraft_host::node_files::MaintenanceLock;
use kvraft_replica::hosts::{Answer, silent};
use kvraft_types::NodeId;

pub use kvraft_supervisor::failure::FORCE_HINT;

/// Time limit for a node to answer, and to release its directory.
const TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Options of a command that replaces the data of other hosts.
#[derive(Debug, clap::Args)]
pub struct Replacement {
    /// More hosts to ask first [default: only those that the node has listed or known]
    #[arg(long, value_name = "HOST,…", requires = "data", value_delimiter = ',',
          value_parser = |text: &str| HostPort::parse(text, PEER_PORT))]
    peers: Vec<HostPort>,
    /// Replace the data of the other hosts even if they serve; their newer writes are lost
    #[arg(long, requires = "data")]
    pub force: bool,
}

impl Replacement {
    /// Asks the other hosts of the node on `own`, including the `known` ones.
    pub async fn ask(
        &self,
        global: &Global,
        data: &HostData,
        own: &HostPort,
        known: &[HostPort],
    ) -> Result<Vec<Answer>, Failure> {
        let _progress = Progress::spinner("asking the other hosts");
        let (more, tls) = ([known, &self.peers].concat(), global.tls.credentials(None)?);
        Ok(ask_other_hosts(&data.directory, own, &more, tls).await)
    }

    /// Says what the answers leave open, and whose data the new log on `own` replaces.
    pub fn report(&self, own: &HostPort, answers: &[Answer]) {
        for other in answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()) {
            let Some(member) = other.member() else { continue };
            let has = format!("{} has the data of cluster {}", other.host, member.cluster.0);
            output::warn(match other.peers.contains(own) {
                true => format!("{has}, and will set it aside with any newer writes"),
                false => format!("{has}, and keeps it only as long as it does not list {own}"),
            });
        }
        let unknown = answers.is_empty().then(|| "no other host is known here".to_owned());
        let Some(gap) = silent(answers).or(unknown) else { return };
        output::warn(match self.force {
            true => format!("{gap}. Hosts that return will set their data aside"),
            false => format!(
                "{gap}. The node asks its peers when it starts, and does not use the result if \
                 they turn out to serve"
            ),
        });
    }
}

/// Directory of a standalone node. A node that was running continues when this is dropped.
pub struct HostData {
    pub directory: DataDirectory,
    // In this order, because the node takes the first lock once the second is free.
    _lock: DirectoryLock,
    _maintenance: MaintenanceLock,
}

impl HostData {
    /// Creates the directory `path` if it is missing.
    pub fn create(path: &Path) -> Result<(), Failure> {
        Ok(DataDirectory::at(path)?.create()?)
    }

    /// Suspends the node in `path`, if one runs. Refuses if it is ready, and so serves clients,
    /// unless the replacement is forced.
    pub async fn take(path: &Path, replacement: &Replacement) -> Result<HostData, Failure> {
        let (directory, shown) = (DataDirectory::at(path)?, path.display());
        let owner = std::fs::metadata(path)
            .map_err(|error| Failure::failed(format!("cannot use {shown}: {error}")))?
            .uid();
        if owner != rustix::process::geteuid().as_raw() {
            let why = format!("{shown} belongs to user {owner}, who could not use our files");
            return Err(Failure::failed(why).next(format!("run this with: sudo -u '#{owner}'")));
        }
        let node = directory.identity()?.map_or(NodeId(0), |identity| identity.node);
        let _maintenance = directory.begin_maintenance()?;
        let (_progress, deadline) =
            (Progress::spinner("waiting for the node"), Instant::now() + TIMEOUT);
        let mut is_suspended = false;
        loop {
            let is_late = Instant::now() >= deadline;
            match DirectoryLock::take(directory.path()) {
                Ok(_) if is_log_open(&directory) && !is_late => {}
                Ok(_lock) => return Ok(HostData { directory, _lock, _maintenance }),
                // A node that is starting has the directory some time before it has a socket.
                Err(LockError::Held { .. }) if !is_late => {
                    is_suspended = is_suspended || suspend(&directory, node, replacement).await?;
                }
                Err(error) => return Err(Failure::failed(error.to_string())),
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Asks the node in `directory` to stop. Returns false if no node answers there.
async fn suspend(
    directory: &DataDirectory,
    node: NodeId,
    replacement: &Replacement,
) -> Result<bool, Failure> {
    let Ok(running) = NodeClient::connect(node, &directory.control_socket()).await else {
        return Ok(false);
    };
    let Ok(status) = running.status(TIMEOUT).await else { return Ok(false) };
    if status.ready && !replacement.force {
        let shown = directory.path().display();
        let why = format!("the node in {shown} is ready, so its cluster has a quorum");
        let hint = "hosts that have lost their data join by themselves";
        return Err(Failure::failed(why).next(hint).next(FORCE_HINT));
    }
    output::note(format!("node {node} is suspended until this command ends"));
    // The node may close the connection before it answers.
    let _ = running.shutdown(TIMEOUT).await;
    Ok(true)
}

/// Returns true if a process has the log open. A node that stops may release its directory before
/// the thread that writes its log has ended.
fn is_log_open(directory: &DataDirectory) -> bool {
    File::open(directory.log())
        .is_ok_and(|log| matches!(log.try_lock(), Err(TryLockError::WouldBlock)))
}
