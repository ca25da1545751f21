//! A follower's reads that wait for the leader's [`read_index`](crate::raft::read_index).

use serde::{Deserialize, Serialize};

use crate::raft::message::ReadContext;
use kvraft_types::{Instant, Random, RequestId};

/// Reads of a follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ForwardedReads {
    last: ReadContext,
    /// Reads that arrived after the current request was sent.
    waiting: Vec<RequestId>,
    open: Option<ReadIndexRequest>,
}

/// Request for the read index that has no response yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct ReadIndexRequest {
    context: ReadContext,
    readers: Vec<RequestId>,
    again_at: Instant,
}

impl ForwardedReads {
    /// Returns an empty set of reads. `seed` determines the identifiers of the requests.
    pub fn new(seed: u64) -> ForwardedReads {
        let last = ReadContext { incarnation: Random::from_seed(!seed).bits(), counter: 0 };
        ForwardedReads { last, waiting: Vec::new(), open: None }
    }

    /// Returns the random number that identifies this run of the server.
    pub fn incarnation(&self) -> u64 {
        self.last.incarnation
    }

    /// Returns the time at which the current request is retried.
    pub fn ask_again_at(&self) -> Option<Instant> {
        self.open.as_ref().map(|request| request.again_at)
    }

    /// Returns the number of waiting reads.
    pub fn pending(&self) -> usize {
        self.waiting.len() + self.open.as_ref().map_or(0, |request| request.readers.len())
    }

    /// Adds a read for the next request.
    pub fn add(&mut self, ticket: RequestId) {
        self.waiting.push(ticket);
    }

    /// Returns true if reads wait, and no request is in flight.
    pub fn needs_request(&self) -> bool {
        !self.waiting.is_empty() && self.open.is_none()
    }

    /// Opens a request for all waiting reads, and returns its identifier.
    pub fn open_request(&mut self, again_at: Instant) -> ReadContext {
        self.last.counter += 1;
        let readers = std::mem::take(&mut self.waiting);
        self.open = Some(ReadIndexRequest { context: self.last, readers, again_at });
        self.last
    }

    /// Moves the next retry of the current request, and returns its identifier.
    pub fn postpone(&mut self, again_at: Instant) -> Option<ReadContext> {
        let request = self.open.as_mut()?;
        request.again_at = again_at;
        Some(request.context)
    }

    /// Closes the current request if it is the one of `context`, and returns its reads.
    pub fn take_answered(&mut self, context: ReadContext) -> Option<Vec<RequestId>> {
        Some(self.open.take_if(|request| request.context == context)?.readers)
    }

    /// Removes all reads, and returns the oldest first.
    pub fn take_all(&mut self) -> Vec<RequestId> {
        let mut readers = self.open.take().map(|request| request.readers).unwrap_or_default();
        readers.append(&mut self.waiting);
        readers
    }
}
