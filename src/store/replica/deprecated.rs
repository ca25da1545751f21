//! Former names of methods, for programs written against the released library.

use std::collections::BTreeSet;

use super::lease_deadlines::LeaseDeadlines;
use super::pending::PendingRequests;
use super::snapshot_install::SnapshotInstall;
use super::{CorePosition, Replica};
use kvraft_consensus::{Consensus, Entry};
use kvraft_kv::{LeaseCheckpoint, StateMachine};
use kvraft_storage::Disk;
use kvraft_types::{Instant, LeaseId, NodeId, RequestId, Term};

#[doc(hidden)]
impl LeaseDeadlines {
    #[deprecated(note = "renamed to `expired`")]
    pub fn over(&self) -> impl Iterator<Item = LeaseId> + '_ {
        self.expired()
    }

    #[deprecated(note = "renamed to `take_checkpoints`")]
    pub fn take_notes(&mut self, most: usize) -> Vec<LeaseCheckpoint> {
        self.take_checkpoints(most)
    }

    #[deprecated(note = "renamed to `next_checkpoint`")]
    pub fn next_note(&self) -> Option<Instant> {
        self.next_checkpoint()
    }
}

#[doc(hidden)]
impl PendingRequests {
    #[deprecated(note = "renamed to `next_id`")]
    pub fn draw(&mut self) -> RequestId {
        self.next_id()
    }

    #[deprecated(note = "renamed to `forwarded_elsewhere`")]
    pub fn relayed_elsewhere(&self, leader: NodeId, term: Term) -> Vec<(RequestId, NodeId)> {
        self.forwarded_elsewhere(leader, term)
    }

    /// Returns the terms before `term` with unanswered writes that were forwarded to `leader`.
    #[deprecated(note = "a replica no longer needs it")]
    pub fn writes_relayed_before(&self, leader: NodeId, term: Term) -> BTreeSet<Term> {
        let earlier = self.forwarded().filter(|(_, to, then)| *to == leader && *then < term);
        let is_write = |id| self.get(id).is_some_and(|pending| pending.request.is_write());
        earlier.filter(|(id, ..)| is_write(*id)).map(|(.., then)| then).collect()
    }
}

#[doc(hidden)]
impl<C: Consensus, D: Disk> Replica<C, D> {
    #[deprecated(note = "renamed to `position`")]
    pub fn place(&self) -> Option<CorePosition> {
        self.position()
    }

    #[deprecated(note = "renamed to `with_state`")]
    pub fn look<T>(&self, look: impl FnOnce(&StateMachine) -> T) -> Option<T> {
        self.with_state(look)
    }
}

// The released type is `Unpin` with every core. No field of a replica is ever pinned.
impl<C: Consensus, D: Disk> Unpin for Replica<C, D> {}

#[doc(hidden)]
impl SnapshotInstall {
    // A replica never hands out this type, so no caller's entries can be lost.
    #[deprecated(note = "has no effect: the replica queues the entries itself")]
    pub fn keep(&mut self, _entries: Vec<Entry>) {}
}
