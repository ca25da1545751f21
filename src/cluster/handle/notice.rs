//! Facts that an operator should know, although the work continues.

use std::path::PathBuf;

use kvraft_backup_file::Caveat;
use kvraft_config::quota::Quota;
use kvraft_control::ControlError;
use kvraft_supervisor::backup::BackupError;
use kvraft_supervisor::launch::LaunchError;
use kvraft_types::NodeId;

#[derive(Debug)]
pub enum Notice {
    /// The supervisor had died, and a new one has adopted the nodes.
    SupervisorReplaced,
    SupervisorNotReplaced(LaunchError),
    /// This endpoint is a gRPC proxy.
    Proxy(String),
    /// A command of etcd's programs, with which an operator can repeat the step in production.
    Command(String),
    /// The commands that follow add this node.
    AdditionByHand(NodeId),
    /// The operator must start the learner that was added, with these values of etcd's flags.
    LearnerToStart {
        peer_url: String,
        initial_cluster: String,
    },
    /// A node restarts although the transfer of its leadership has failed.
    RestartsAsLeader {
        node: NodeId,
        why: ControlError,
    },
    /// A survivor runs with `--force-new-cluster`.
    ForcedNewCluster,

    // Restores into either engine.
    Backup(Caveat),

    // Restores into kvraft.
    AlarmDropped(String),
    StateExceedsQuota {
        size: u64,
        quota: Quota,
    },
    /// This many keys stay because their lease is gone.
    DetachedKeys(usize),
    /// The new cluster keeps the whole history, as etcd did.
    HistoryKept,
    /// The host will compact the history, unlike etcd.
    HistoryCompacted,

    // Restores into etcd.
    /// This tool cannot bump the revision, so it gets a rewritten snapshot.
    ToolCannotBump(PathBuf),
    /// etcd's tool gets a snapshot that looks damaged.
    LeftToTool(BackupError),
    /// The tool gets `--skip-hash-check`, which the user has not asked for.
    HashCheckSkipped,
    AlarmRestored(String),
    /// The snapshot comes from etcd 3.`minor`, which is newer than the version `program`.
    NewerSnapshot {
        minor: u32,
        program: String,
    },
    DatabaseExceedsQuota {
        bytes: u64,
        quota: u64,
    },
}
