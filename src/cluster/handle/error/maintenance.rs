//! Errors of recoveries and upgrades.

use std::sync::Arc;

use super::{HandleError, list};
use crate::selection::Selection;
use kvraft_control::State;
use kvraft_engine::Unsupported;
use kvraft_supervisor::recover::RecoverError;
use kvraft_types::NodeId;

#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error("etcd's --force-new-cluster keeps only one voter")]
    CannotKeepVoters,
    #[error("cannot raise the survivor's revision, and nothing was changed: {0}")]
    NotRaised(std::io::Error),
    #[error("{source}")]
    Failed { cluster: Arc<Selection>, runbook: Runbook, source: Box<RecoverError> },
    /// The survivor is recovered, but `missing` nodes remain to be added.
    #[error("{cause}")]
    Unfinished { cluster: Arc<Selection>, missing: usize, cause: Box<HandleError> },
}

/// Instructions for a recovery.
#[derive(Clone, Copy, Debug)]
pub enum Runbook {
    QuorumLoss,
    EtcdDisasters,
}

impl Runbook {
    pub fn name(self) -> &'static str {
        match self {
            Runbook::QuorumLoss => "quorum-loss",
            Runbook::EtcdDisasters => "etcd-disasters",
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    #[error(transparent)]
    Unsupported(Unsupported),
    #[error("nothing was changed: each restart costs this protected cluster its quorum")]
    CostsQuorum,
    #[error("nothing was changed: node {} is {}", .0.node, .0.state)]
    DownBefore(DownMember),
    #[error("the upgrade has stopped: node {} is {}", .0.node, .0.state)]
    DownMeanwhile(DownMember),
    /// None of these members, which remain to be changed, has a process.
    #[error("node {} has stopped during the upgrade", list(.0))]
    Stopped(Vec<NodeId>),
    /// `rollback` is the result of the restart with the member's old program and flags.
    #[error("the upgrade has stopped: {cause}")]
    NotBack {
        cluster: Arc<Selection>,
        node: NodeId,
        cause: Box<HandleError>,
        /// Precondition of etcd that the change has probably missed, with its remedy.
        explanation: Option<String>,
        rollback: Result<(), Box<HandleError>>,
    },
}

#[derive(Debug)]
pub struct DownMember {
    pub cluster: Arc<Selection>,
    pub node: NodeId,
    pub state: State,
}
