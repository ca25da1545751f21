//! Progress of the state machine, for [`apply`](crate::raft::apply).

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use kvraft_types::LogIndex;

/// Progress of the state machine.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ApplyProgress {
    /// Last entry delivered to the state machine.
    pub handed: LogIndex,
    /// Last entry that the state machine has applied.
    pub applied: LogIndex,
    /// Last index and size in bytes of each batch that is delivered and not yet applied.
    pub batches: VecDeque<(LogIndex, usize)>,
    pub bytes: usize,
    /// True while the next entries are being read from disk.
    pub reading: bool,
}

impl ApplyProgress {
    /// Returns the progress of a state machine that was restored from the snapshot of `index`.
    pub fn starting_from(index: LogIndex) -> ApplyProgress {
        let batches = VecDeque::new();
        ApplyProgress { handed: index, applied: index, batches, bytes: 0, reading: false }
    }
}
