//! Former names of methods, for programs written against the released library.

use crate::raft::durability::Durability;
use kvraft_types::LogIndex;
use kvraft_types::WriteId;

#[doc(hidden)]
impl Durability {
    #[deprecated(note = "renamed to `add_pending`")]
    pub fn vouch(&mut self, seq: WriteId, last: LogIndex) {
        self.add_pending(seq, last)
    }
}
