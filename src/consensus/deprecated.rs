//! Former names of methods, for programs written against the released library.

use std::time::Duration;

use crate::raft::durability::Durability;
use crate::raft::progress::Progress;
use kvraft_types::{Instant, LogIndex, WriteId};

#[doc(hidden)]
impl Durability {
    #[deprecated(note = "renamed to `add_pending`")]
    pub fn vouch(&mut self, seq: WriteId, last: LogIndex) {
        self.add_pending(seq, last)
    }
}

#[doc(hidden)]
impl Progress {
    pub fn count_rounds(&mut self, now: Instant, last: LogIndex, limit: Duration) {
        self.count_passes(now, last, limit)
    }
}
