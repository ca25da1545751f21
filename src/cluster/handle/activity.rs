//! Work of a handle that can take long.

use std::fmt;

use kvraft_supervisor::launch::Until;
use kvraft_types::NodeId;

#[derive(Clone, Copy, Debug)]
pub enum Activity {
    Connecting,
    Waiting(Until),
    AddingNode,
    AddingLearner,
    Promoting(NodeId),
    Removing(NodeId),
    TransferringLeadership,
    ReadingRevision,
    WaitingForRevision,
    TakingSnapshot(NodeId),
    /// `bytes` is the size of the snapshot, if it is known.
    Copying {
        bytes: Option<u64>,
    },
    ComparingLogs,
    ReadingLog,
    /// `bytes` is the size of the backup, unless it comes through a pipe.
    ReadingBackup {
        bytes: Option<u64>,
    },
    CheckingSnapshot,
    ConvertingSnapshot,
    WritingNodes,
    StartingSurvivor(NodeId),
}

impl fmt::Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Activity::Connecting => f.write_str("connecting"),
            Activity::Waiting(Until::Leader) => f.write_str("waiting for a leader"),
            Activity::Waiting(_) => f.write_str("waiting for every node to be ready"),
            Activity::AddingNode => f.write_str("adding a node"),
            Activity::AddingLearner => f.write_str("adding a learner"),
            Activity::Promoting(node) => write!(f, "promoting node {node}"),
            Activity::Removing(node) => write!(f, "removing node {node}"),
            Activity::TransferringLeadership => f.write_str("transferring leadership"),
            Activity::ReadingRevision => f.write_str("reading the newest revision"),
            Activity::WaitingForRevision => f.write_str("waiting for an up-to-date node"),
            Activity::TakingSnapshot(node) => write!(f, "node {node} is taking a snapshot"),
            Activity::Copying { .. } => f.write_str("copying"),
            Activity::ComparingLogs => f.write_str("comparing the logs"),
            Activity::ReadingLog => f.write_str("reading the log"),
            Activity::ReadingBackup { .. } => f.write_str("reading the backup"),
            Activity::CheckingSnapshot => f.write_str("checking the snapshot"),
            Activity::ConvertingSnapshot => f.write_str("converting the snapshot"),
            Activity::WritingNodes => f.write_str("writing the data of the nodes"),
            Activity::StartingSurvivor(node) => write!(f, "starting node {node} as a new cluster"),
        }
    }
}
