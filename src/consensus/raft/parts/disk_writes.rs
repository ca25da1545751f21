//! Pending and complete disk writes, for [`durability`](crate::raft::durability).

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use kvraft_types::{LogIndex, WriteId};

/// Durable state and pending writes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Durability {
    /// Last durable log entry.
    pub index: LogIndex,
    /// Last write that was requested.
    pub asked: WriteId,
    /// Last write that is complete.
    pub done: WriteId,
    /// Write that contains the current hard state.
    pub hard_state: WriteId,
    /// Pending writes with entries or a snapshot's mark: the number of each write, and the last
    /// entry that it makes durable.
    pub pending: VecDeque<(WriteId, LogIndex)>,
}

impl Durability {
    /// Returns the state after a start, when everything on disk is durable.
    pub fn recover(last_index: LogIndex) -> Durability {
        Durability {
            index: last_index,
            asked: WriteId(0),
            done: WriteId(0),
            hard_state: WriteId(0),
            pending: VecDeque::new(),
        }
    }

    /// Records the pending write `seq`, which makes the log durable up to `last`.
    pub fn add_pending(&mut self, seq: WriteId, last: LogIndex) {
        self.pending.push_back((seq, last));
    }

    /// Handles the completion of all writes up to `seq`.
    pub fn persisted(&mut self, seq: WriteId) {
        assert!(seq <= self.asked, "the disk reports a write that was never requested");
        self.done = self.done.max(seq);
        while let Some((_, last)) = self.pending.pop_front_if(|write| write.0 <= seq) {
            self.index = self.index.max(last);
        }
    }

    /// Returns the write that makes `index` durable; `None` if it already is.
    pub fn awaited_for(&self, index: LogIndex) -> Option<WriteId> {
        if index <= self.index {
            return None;
        }
        let covering = self.pending.iter().find(|(_, last)| *last >= index);
        Some(covering.map_or(self.asked, |(seq, _)| *seq))
    }

    /// Removes the entries from `index` on: pending writes no longer make them durable.
    ///
    /// This also applies if the same entry returns later:
    /// 1. Write 1 contains entry 5 of term 2, and is pending.
    /// 2. A leader of term 3 replaces entry 5 (write 2). A leader of term 4 restores the entry of
    ///    term 2 (write 3).
    /// 3. Write 1 completes. The log contains entry 5 of term 2, and write 1 contained it, too. But
    ///    after a crash the disk may contain write 2, and so a different entry 5.
    pub fn truncate_from(&mut self, index: LogIndex) {
        self.index = self.index.min(index.previous());
        for (_, last) in &mut self.pending {
            *last = (*last).min(index.previous());
        }
    }
}
