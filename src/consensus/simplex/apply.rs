//! Delivery of committed entries to the state machine.
//!
//! Only a limited number of bytes is in flight to it. A block that finds room when it is committed
//! is delivered from memory. Any other is read from the log later.

use std::collections::VecDeque;

use kvraft_core_api::{Effect, Entry, Payload};
use kvraft_types::LogIndex;
use serde::{Deserialize, Serialize};

use crate::{Block, GENESIS, Simplex, View};

/// Progress of the state machine.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct ApplyProgress {
    /// View and index of the last entry that was delivered.
    view: View,
    delivered: LogIndex,
    pub applied: LogIndex,
    /// Last index and size in bytes of each batch that is delivered and not yet applied.
    batches: VecDeque<(LogIndex, usize)>,
    bytes: usize,
    is_reading: bool,
}

impl ApplyProgress {
    pub fn starting_after(view: View, index: LogIndex) -> ApplyProgress {
        let (delivered, applied, batches) = (index, index, VecDeque::new());
        ApplyProgress { view, delivered, applied, batches, bytes: 0, is_reading: false }
    }

    pub fn applied(&mut self, index: LogIndex) {
        assert!(index <= self.delivered, "applied an entry that was never delivered");
        self.applied = self.applied.max(index);
        while let Some((_, bytes)) = self.batches.pop_front_if(|batch| batch.0 <= index) {
            self.bytes -= bytes;
        }
    }
}

impl Simplex {
    fn can_deliver(&self) -> bool {
        !self.applying.is_reading && self.applying.bytes < self.config.max_applying_bytes
    }

    pub(crate) fn apply_block(&mut self, block: &Block) {
        if self.can_deliver() && block.first_index() == self.applying.delivered.next() {
            self.deliver(block.entries().collect());
        }
    }

    pub(crate) fn apply_committed(&mut self) {
        let (from, to) = (self.applying.delivered.next(), self.chain.committed_index);
        if self.can_deliver() && from <= to {
            self.applying.is_reading = true;
            self.effect(Effect::ReadLog { from, to, max_bytes: self.config.max_message_bytes });
        }
    }

    pub(crate) fn log_read_for_applying(&mut self, from: LogIndex, entries: &[Entry]) {
        if self.applying.is_reading && from == self.applying.delivered.next() {
            self.applying.is_reading = false;
            let committed = entries.iter().take_while(|it| it.index <= self.chain.committed_index);
            self.deliver(committed.cloned().collect());
        }
    }

    fn deliver(&mut self, mut entries: Vec<Entry>) {
        let Some(last) = entries.last().map(|entry| entry.index) else { return };
        let applying = &mut self.applying;
        for entry in &mut entries {
            // The position identifies a header. Its content does not: a command can look like one.
            if entry.term > applying.view.max(GENESIS) {
                entry.payload = Payload::Noop;
            }
            applying.view = entry.term;
        }
        let bytes = entries.iter().map(Entry::size).sum();
        applying.delivered = last;
        applying.batches.push_back((last, bytes));
        applying.bytes += bytes;
        self.effect(Effect::Apply { entries, proof: () });
    }
}
