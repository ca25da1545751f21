//! Copies of a running cluster at one moment.
//!
//! # The problem
//!
//! Copying one node after the other is unsafe. The copy of S1 may be from before a vote, and that
//! of S2 from after it has won with that vote. S1 then votes again in the same term.
//!
//! # The rule
//!
//! All running nodes stand still while the files are copied, and the other nodes must not start
//! meanwhile. A disk may still finish a write that it was given before. So the copy is repeated
//! until no log has changed during it.
//!
//! The copy is in the state after a crash of all nodes, with the messages that were in flight still
//! on their way. It has no faults, and gets its own sockets and ports when it starts.

mod files;

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use futures::future::try_join_all;

use kvraft_config::{ClusterDirectory, Transport};
use kvraft_control::{
    ClusterStatus, ControlError, HeldNode, IN_FLIGHT_FILE, NodeClient, NodeState, State,
    SupervisorClient, saved_messages_file,
};
use kvraft_types::NodeId;

/// Time for messages in sockets to reach their receivers, where they can be saved.
const DRAIN_TIME: Duration = Duration::from_millis(10);

/// Maximum number of attempts to copy the logs while none changes.
const MAX_ATTEMPTS: usize = 10;

/// Reason why there is no copy.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ForkError {
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error("cannot copy the cluster: {0}")]
    Io(#[from] io::Error),
}

/// Copies the cluster of `supervisor` to `copy`, which must not exist, and does not start it.
/// Returns the number of messages in flight.
pub async fn fork(
    supervisor: &SupervisorClient,
    copy: &ClusterDirectory,
) -> Result<u64, ForkError> {
    let before = supervisor.status().await?;
    check_can_fork(&before, copy)?;
    let home = copy.path().parent().unwrap_or(copy.path());
    // No cluster can have this name, and the directory is removed unless it gets the final one.
    let staging = tempfile::Builder::new().prefix(".forking-").tempdir_in(home)?;
    let (from, to) = (before.directory.clone(), staging.path().join("copy"));
    let running = before.nodes.iter().filter(|node| node.state == State::Running);
    let hold = async |it: &NodeState| NodeClient::connect(it.node, &it.control).await?.hold().await;
    let held = try_join_all(running.map(hold)).await?;
    tokio::time::sleep(DRAIN_TIME).await;
    let saved = try_join_all(held.iter().map(HeldNode::save_messages)).await;
    let ids: Vec<NodeId> = before.nodes.iter().map(|node| node.node).collect();
    let messages = take_messages(&from, &ids)?;
    let count = saved?.iter().sum();
    copy_unchanged(&from, &to, &ids)?;
    try_join_all(held.iter().map(HeldNode::check)).await?;
    let states = |status: &ClusterStatus| -> Vec<_> {
        status.nodes.iter().map(|it| (it.node, it.state, it.pid, it.since_millis)).collect()
    };
    if states(&supervisor.status().await?) != states(&before) {
        return Err(ForkError::Refused("a node started or stopped meanwhile: try again".into()));
    }
    drop(held);
    for (id, bytes) in messages {
        let path = node_directory(&to, id).join(IN_FLIGHT_FILE);
        OpenOptions::new().append(true).create(true).open(path)?.write_all(&bytes)?;
    }
    files::sync(&to)?;
    fs::rename(&to, copy.path())?;
    fs::File::open(home)?.sync_all()?;
    Ok(count)
}

fn check_can_fork(status: &ClusterStatus, copy: &ClusterDirectory) -> Result<(), ForkError> {
    let is_still = |state| matches!(state, State::Paused | State::Stopped | State::CrashLooping);
    let unsettled =
        status.nodes.iter().find(|it| it.state != State::Running && !is_still(it.state));
    Err(ForkError::Refused(match unsettled {
        _ if copy.path().exists() => {
            format!("{} exists: choose another name", copy.path().display())
        }
        _ if status.transport == Transport::Tcp => {
            "the log of a cluster that uses TCP contains its \
            ports: copy it with `kvctl snapshot save` and `kvctl snapshot restore`"
                .to_owned()
        }
        Some(it) => format!("node {} is {}: wait for it, or stop it", it.node, it.state),
        None => return Ok(()),
    }))
}

fn node_directory(cluster: &Path, id: NodeId) -> std::path::PathBuf {
    cluster.join("nodes").join(id.to_string())
}

/// Removes the files with saved messages, and returns their contents with the receiver.
fn take_messages(cluster: &Path, ids: &[NodeId]) -> io::Result<Vec<(NodeId, Vec<u8>)>> {
    let mut messages = Vec::new();
    // A receiver's own file comes first, because its messages had arrived already.
    let routes = ids.iter().flat_map(|to| [to].into_iter().chain(ids).map(move |at| (*at, *to)));
    for (at, to) in routes {
        let path = node_directory(cluster, at).join(saved_messages_file(to));
        if path.exists() {
            messages.push((to, fs::read(&path)?));
            fs::remove_file(path)?;
        }
    }
    Ok(messages)
}

fn copy_unchanged(from: &Path, to: &Path, ids: &[NodeId]) -> Result<(), ForkError> {
    let stamps = || -> Vec<_> {
        ids.iter().map(|id| files::stamps(&node_directory(from, *id).join("log"))).collect()
    };
    for _ in 0..MAX_ATTEMPTS {
        let before = stamps();
        files::copy(from, to)?;
        if stamps() == before {
            return Ok(());
        }
        fs::remove_dir_all(to)?;
    }
    Err(ForkError::Refused("a log keeps changing: is a disk slow?".to_owned()))
}
