//! Properties of a core's messages, for the layers that carry them.

use std::ops::Range;

use kvraft_types::{LogIndex, Term};

/// Message between the members of a core.
pub trait CoreMessage {
    /// Returns the bytes that this message would add to the log, for a disk that is nearly full.
    fn log_bytes(&self) -> usize;

    /// Classifies this message. By default, it is bulk if it adds to the log.
    fn summary(&self) -> MessageSummary {
        match self.log_bytes() {
            0 => MessageSummary::Urgent,
            _ => MessageSummary::Bulk,
        }
    }

    /// Returns the entries of a message whose first entries a transport may omit, if the receiver
    /// gets them from an earlier message. By default, there is no such message.
    fn entry_span(&self) -> Option<EntrySpan> {
        None
    }

    /// Removes the entries before `first`, which is within the message's [span](Self::entry_span).
    fn skip_entries(&mut self, _first: LogIndex) {}

    /// True if this message shows that the leader is handing over on purpose.
    fn is_planned_change(&self) -> bool {
        false
    }

    /// True if only a leader sends this message.
    fn is_from_leader(&self) -> bool {
        false
    }
}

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
