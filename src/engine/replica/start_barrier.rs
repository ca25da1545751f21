//! A replica serves nothing from a state that is older than its start.
//!
//! # The problem
//! A restarted replica has only its last snapshot, and a new member has nothing. Until it has
//! replayed the log, it would report existing keys as missing. It would also decide from old
//! rights, and serve protected keys if it has not reached `auth enable` yet.
//!
//! # The rule
//! The replica makes one linearizable read when it starts, and passes the barrier once it has
//! applied that read's index. Its state then contains everything that was committed before the
//! start. Until then, it treats a stale read as a linearizable one.
//!
//! The local log cannot give that index: a follower may apply entries before they are on its disk.

use super::{ActiveReplica, Replica};
use crate::storage::Disk;
use kvraft_consensus::known_bugs::HostBug;
use kvraft_consensus::types::{Instant, LogIndex, RequestId};
use kvraft_consensus::{Consensus, Input};

/// Progress of the first read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartBarrier {
    Unknown,
    Requested(RequestId),
    At(LogIndex),
}

impl StartBarrier {
    /// Takes the index of a confirmed read. A client's read serves as well as the replica's own.
    pub fn confirm(&mut self, at: LogIndex) {
        *self = match *self {
            StartBarrier::At(known) => StartBarrier::At(known.min(at)),
            _ => StartBarrier::At(at),
        };
    }
}

/// True if clients may be served from the local state of `replica`.
pub fn is_passed<C: Consensus, D: Disk>(replica: &Replica<C, D>) -> bool {
    replica.running().is_some_and(ActiveReplica::has_passed_barrier)
}

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    pub(super) fn has_passed_barrier(&self) -> bool {
        matches!(self.barrier, StartBarrier::At(at) if at <= self.machine.applied_index())
            || self.bugs.has_host(HostBug::ServesWhileReplaying)
    }

    pub(super) fn request_barrier(&mut self, now: Instant) {
        if self.barrier == StartBarrier::Unknown && self.core.proposal_target().is_some() {
            let ticket = self.pending.next_id();
            self.barrier = StartBarrier::Requested(ticket);
            self.step(now, Input::Read { ticket });
        }
    }
}
