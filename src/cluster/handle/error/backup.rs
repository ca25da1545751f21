//! Errors of backups and restores.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::HandleError;
use crate::selection::Selection;
use kvraft_backup_file::LosesAuth;
use kvraft_config::quota::Quota;
use kvraft_control::ControlError;
use kvraft_supervisor::backup::BackupError;
use kvraft_text::units::short_size;
use kvraft_types::{LogIndex, NodeId};

#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    /// The backup would not name its cluster.
    #[error("the endpoints belong to an etcd, and a backup with --keep works only with kvraft")]
    Anonymous,
    #[error("cannot write the snapshot: {0}")]
    Unwritable(io::Error),

    // The revision that the backup must contain.
    #[error(transparent)]
    Revision(Box<HandleError>),
    #[error(transparent)]
    RevisionOfProxy(kvraft_etcd_client::Error),
    #[error("the proxy may choose node {0}, which lacks acknowledged writes")]
    BehindAtProxy(NodeId),
    #[error("timed out waiting for {} to apply all acknowledged writes", which(*.0))]
    NotApplied(Option<NodeId>),
    #[error("timed out waiting for {} to answer", which(*.0))]
    NoAnswer(Option<NodeId>),

    // The snapshot of a running node.
    #[error("a learner of etcd gives no snapshot: name a voter")]
    Learner,
    /// Error of the order to take a snapshot for a stale backup.
    #[error(transparent)]
    StaleOrder(ControlError),
    #[error("node {node}: {message}")]
    Refused { node: NodeId, message: String },
    #[error("node {node} has not taken a snapshot: {why}")]
    NotTaken { node: NodeId, why: String },
    #[error("the snapshot ends at entry {ends}, but must include entry {needed}")]
    Outdated { ends: LogIndex, needed: LogIndex },
    #[error("the snapshot of node {node} is damaged: {what}")]
    Damaged { node: NodeId, what: String },
    #[error("cannot copy the snapshot of {endpoint}: {problem}")]
    Download { endpoint: String, problem: DownloadProblem },

    // The log of a node.
    #[error("{} has no log", .0.display())]
    NoLog(PathBuf),
    #[error("cannot create a directory for a copy of the log: {0}")]
    Scratch(io::Error),
    #[error("cannot use the log in {}: {source}", directory.display())]
    UnusableLog { directory: PathBuf, source: Box<BackupError> },
}

fn which(node: Option<NodeId>) -> String {
    node.map_or_else(|| "a node".to_owned(), |node| format!("node {node}"))
}

#[derive(Debug, thiserror::Error)]
pub enum DownloadProblem {
    #[error("its checksum is wrong")]
    Checksum,
    /// The member has ended the stream with this message.
    #[error("{0}")]
    Ended(String),
    #[error("the member has stopped sending")]
    Stalled,
    #[error(transparent)]
    Unwritable(io::Error),
}

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("--defrag, --drop-auth and --skip-hash-check need --engine etcd")]
    OptionsOfTool,
    #[error(transparent)]
    LosesAuth(LosesAuth),
    #[error("{source}")]
    Backup { cluster: Arc<Selection>, source: Box<BackupError> },
    #[error("cannot restore {}: {why}", file.display())]
    Unfit { file: PathBuf, why: String },
    #[error(
        "cannot restore {}: the state takes {}, but the quota is {quota}",
        file.display(),
        short_size(*size)
    )]
    TooLarge { file: PathBuf, size: u64, quota: Quota },
    /// `unfit` is a program that was found but cannot restore, such as the `etcdctl` of etcd 3.6.
    #[error(
        "a restore into etcd needs etcdutl{}",
        match unfit {
            Some(tool) => format!(": {} has no `snapshot restore`", tool.display()),
            None => " (before 3.5: etcdctl)".to_owned(),
        }
    )]
    MissingTool { etcd: PathBuf, unfit: Option<PathBuf> },
    #[error("cannot prepare the snapshot for etcd's tool: {0}")]
    Input(io::Error),
    #[error("interrupted: {} was created", if *is_created { "the cluster" } else { "nothing" })]
    Interrupted { is_created: bool },
}
