//! Entries of the replicated log.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Configuration;
use kvraft_types::{LogIndex, Term};

/// Entry of the replicated log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Entry {
    /// Term of the leader that created the entry.
    pub term: Term,
    /// Position in the log.
    pub index: LogIndex,
    /// Content of the entry.
    pub payload: Payload,
}

/// Content of a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Payload {
    /// No content: the first entry of a new leader.
    Noop,
    /// Command for the state machine, opaque to consensus.
    Command(Bytes),
    /// Members of the group, starting with this entry.
    Configuration(Configuration),
}

impl Entry {
    /// Upper bound of the bytes that an entry needs in the log and in messages, besides its
    /// payload.
    pub const OVERHEAD: usize = 64;

    /// Returns the size that counts towards limits. It includes the overhead, so that a message
    /// with many small entries also fits into a follower's log.
    pub fn size(&self) -> usize {
        let payload = match &self.payload {
            Payload::Noop => 0,
            Payload::Command(bytes) => bytes.len(),
            Payload::Configuration(configuration) => {
                configuration.addresses.values().map(|a| a.len() + 16).sum()
            }
        };
        payload + Entry::OVERHEAD
    }
}
