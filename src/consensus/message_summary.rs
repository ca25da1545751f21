//! Summary of a core's message, for the layers that carry it.

use std::ops::Range;

use kvraft_types::{LogIndex, Term};

/// Term of a message's sender, and the indexes of the entries in the message.
pub type EntrySpan = (Term, Range<LogIndex>);

/// Properties of a message that matter to queues and metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageSummary {
    /// A small message that other members wait for, such as a vote. It may overtake the others.
    Urgent,
    /// A message with entries. A full queue drops it first.
    Bulk,
    /// A bulk message with a part of a snapshot.
    SnapshotChunk {
        /// Size of the part.
        bytes: usize,
        /// True if it ends the snapshot.
        is_last: bool,
    },
}
