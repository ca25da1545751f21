//! Snapshots at indexes that all members share.
//!
//! # The problem
//! If members may lie, a node installs a snapshot only if several of them have the same file. With
//! Raft, each replica chooses its own moment for a [snapshot](super::snapshots), so no two files
//! are equal.
//!
//! # The rule
//! The log alone decides. A snapshot is due at the end of the first term, which is one block, by
//! which [`snapshot_log_bytes`](super::Options::snapshot_log_bytes) have been applied since the
//! last one was due. All members must have the same setting. A replica starts from and installs
//! only such snapshots, so it can count from there.
//!
//! The replica keeps a clone of that state until the snapshot is durable or a newer one is due. It
//! must not give up after a full disk, because a node that lags may need it as a witness.

use super::ActiveReplica;
use crate::kv::StateMachine;
use crate::storage::Disk;
use kvraft_consensus::Consensus;
use kvraft_consensus::types::Term;

/// Number of keys of deleted ranges whose bookkeeping is done in the clone in one turn.
const DELETIONS_PER_TURN: usize = 2048;

/// Schedule of the common snapshots.
#[derive(Clone, Debug)]
pub(super) struct CommonSnapshots {
    log_bytes: u64,
    /// Bytes of log applied since the last snapshot was due.
    applied_bytes: u64,
    /// State of the snapshot that is due, and the term of its last entry.
    due: Option<(StateMachine, Term)>,
}

impl CommonSnapshots {
    pub fn every(log_bytes: u64) -> CommonSnapshots {
        CommonSnapshots { log_bytes: log_bytes.max(1), applied_bytes: 0, due: None }
    }
}

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Counts an entry of `term` and `bytes` before it is applied.
    pub(super) fn schedule_common_snapshot(&mut self, term: Term, bytes: usize) {
        let Some(common) = &mut self.common_snapshots else { return };
        if term != self.applied_term && common.applied_bytes >= common.log_bytes {
            common.applied_bytes = 0;
            if let Some((older, _)) = common.due.replace((self.machine.clone(), self.applied_term))
            {
                (self.discard)(older);
            }
        }
        common.applied_bytes += bytes as u64;
    }

    /// Returns the state of the snapshot that is due, once its deletions are finished.
    pub(super) fn due_common_snapshot(&mut self) -> Option<&(StateMachine, Term)> {
        let (due, newest) = (&mut self.common_snapshots.as_mut()?.due, self.snapshots.newest());
        if let Some((saved, _)) = due.take_if(|(state, _)| state.applied_index() <= newest) {
            (self.discard)(saved);
        }
        due.as_mut()?.0.finish_deletions(DELETIONS_PER_TURN);
        due.as_ref().filter(|(state, _)| state.is_finished())
    }

    /// Counts from a received snapshot, which is about to replace the state.
    pub(super) fn restart_common_snapshots(&mut self) {
        let Some(common) = &mut self.common_snapshots else { return };
        common.applied_bytes = 0;
        if let Some((state, _)) = common.due.take() {
            (self.discard)(state);
        }
    }
}
