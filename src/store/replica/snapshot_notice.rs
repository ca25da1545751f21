//! Reports about damaged snapshots, for a node's log and metrics.

use std::fmt;

use kvraft_storage::snapshot_repair::UnusableSnapshot;
use kvraft_types::LogIndex;

/// Maximum number of notices that wait to be collected. Further ones are dropped.
const MAX_NOTICES: usize = 64;

/// Event that an operator should know of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotNotice {
    /// One of this replica's files is damaged or missing.
    Damaged(UnusableSnapshot),
    /// The replica no longer depends on that file.
    Replaced(Replacement),
    /// A received snapshot was invalid, or could not be stored.
    Rejected { index: LogIndex, why: String, lacked_space: bool },
}

/// Data that takes the place of a damaged snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replacement {
    /// Snapshot that the running replica has written or installed.
    NewSnapshot,
    /// The replica's own log, possibly after an older snapshot.
    OwnLog,
    /// Snapshot or entries of peers.
    Peers,
}

impl fmt::Display for SnapshotNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotNotice::Damaged(unusable) => {
                write!(f, "{unusable}: this node will replace it; check its disk")
            }
            SnapshotNotice::Replaced(Replacement::NewSnapshot) => {
                f.write_str("replaced the damaged snapshot with a new one")
            }
            SnapshotNotice::Replaced(Replacement::OwnLog) => {
                f.write_str("replaced the damaged snapshot by replaying the log")
            }
            SnapshotNotice::Replaced(Replacement::Peers) => {
                f.write_str("replaced the damaged snapshot with data from other members")
            }
            SnapshotNotice::Rejected { index, why, .. } => {
                write!(f, "rejected the received snapshot of entry {index}: {why}")
            }
        }
    }
}

/// Notices that were not collected yet.
#[derive(Debug, Default)]
pub(super) struct Notices(Vec<SnapshotNotice>);

impl Notices {
    pub fn push(&mut self, notice: SnapshotNotice) {
        if self.0.len() < MAX_NOTICES {
            self.0.push(notice);
        }
    }

    pub fn take(&mut self) -> Vec<SnapshotNotice> {
        std::mem::take(&mut self.0)
    }
}
