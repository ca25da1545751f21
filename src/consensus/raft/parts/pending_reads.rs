//! A leader's unconfirmed reads, rounds and lease, for [`read_index`](crate::raft::read_index).

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::raft::message::ReadContext;
use kvraft_types::{Instant, LogIndex, NodeId, RequestId};

/// Maximum number of rounds whose start is stored for the lease.
const MAX_ROUNDS: usize = 64;

/// Reads that the leader has accepted and not yet confirmed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PendingReads {
    /// Reads for the next round: they arrived after the current one began, or before the no-op was
    /// committed.
    waiting: Vec<ReadOrigin>,
    current: Option<Round>,
    newest_round: u64,
    /// With leases, rounds that no quorum has answered yet, and the start of each.
    begun: VecDeque<(u64, Instant)>,
    /// End of the lease: no other leader can be elected before.
    lease_until: Option<Instant>,
    /// True if a server may have been asked to break the others' loyalty.
    forfeited: bool,
}

/// Origin of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReadOrigin {
    Client(RequestId),
    Follower(NodeId, ReadContext),
}

/// Reads that are being confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Round {
    number: u64,
    pub at: LogIndex,
    pub readers: Vec<ReadOrigin>,
}

impl PendingReads {
    /// Returns the round number for heartbeats.
    pub fn newest_round(&self) -> u64 {
        self.newest_round
    }

    /// Returns the number of reads that are not confirmed yet.
    pub fn pending(&self) -> usize {
        self.waiting.len() + self.current.as_ref().map_or(0, |round| round.readers.len())
    }

    /// Ends the lease, and prevents new ones until the server is elected again.
    pub fn forfeit_lease(&mut self) {
        self.forfeited = true;
        self.lease_until = None;
    }

    pub fn has_lease(&self, now: Instant) -> bool {
        self.lease_until.is_some_and(|until| now < until)
    }

    /// Begins a new round. With leases, stores its start.
    pub fn begin(&mut self, now: Instant, leased: bool) {
        self.newest_round += 1;
        if leased {
            self.begun.push_back((self.newest_round, now));
            if self.begun.len() > MAX_ROUNDS {
                self.begun.pop_front();
            }
        }
    }

    /// Extends the lease after a quorum has answered round `answered` or later ones. Returns false
    /// if no round has been answered for the first time.
    pub fn extend_lease(&mut self, answered: u64, length: Duration) -> bool {
        let unanswered = self.begun.len();
        while let Some((_, began)) = self.begun.pop_front_if(|round| round.0 <= answered) {
            if !self.forfeited {
                self.lease_until = self.lease_until.max(Some(began + length));
            }
        }
        self.begun.len() < unanswered
    }

    /// Sets the end of the lease without a reason, as only a known bug does.
    pub fn set_lease(&mut self, until: Instant) {
        self.lease_until = Some(until);
    }

    /// Adds a read for the next round.
    pub fn add(&mut self, reader: ReadOrigin) {
        self.waiting.push(reader);
    }

    /// Returns true if reads wait, and no round is in progress.
    pub fn needs_round(&self) -> bool {
        !self.waiting.is_empty() && self.current.is_none()
    }

    /// Lets the newest round confirm the waiting reads, with the read index `at`.
    pub fn join_round(&mut self, at: LogIndex) {
        let readers = std::mem::take(&mut self.waiting);
        self.current = Some(Round { number: self.newest_round, at, readers });
    }

    /// Ends the round in progress, if a quorum has answered it or a later one.
    pub fn take_confirmed(&mut self, answered: u64) -> Option<Round> {
        self.current.take_if(|round| round.number <= answered)
    }

    /// Returns all reads that are not confirmed, the oldest first.
    pub fn into_readers(self) -> impl Iterator<Item = ReadOrigin> {
        self.current.into_iter().flat_map(|round| round.readers).chain(self.waiting)
    }
}
