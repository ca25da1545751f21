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
//! The replica keeps a clone of that state until a newer one is due. It must be able to write the
//! file after a full disk, and again if it is damaged, because a node that lags may need it as a
//! witness. The clone shares all data that has not changed since.

use crate::Options;
use crate::context::Context;
use kvraft_core_api::{Consensus, Entry};
use kvraft_kv::AppliedState;

/// Number of keys of deleted ranges whose bookkeeping is done in the clone in one turn.
const DELETIONS_PER_TURN: usize = 2048;

/// Schedule of the common snapshots.
#[derive(Clone, Debug, Default)]
pub(super) struct CommonSnapshots {
    /// Bytes of log applied since the last snapshot was due.
    applied_bytes: u64,
    latest: Option<AppliedState>,
}

impl CommonSnapshots {
    /// Counts an entry before it is applied.
    pub fn count(&mut self, cx: &Context<impl Consensus>, entry: &Entry) {
        let is_enough = self.applied_bytes >= cx.options.snapshot_log_bytes.max(1);
        if entry.term != cx.state.term && is_enough {
            self.keep(cx);
        }
        self.applied_bytes += entry.size() as u64;
    }

    /// Keeps the current state as that of the latest snapshot, and counts from there.
    pub fn keep(&mut self, cx: &Context<impl Consensus>) {
        self.restart(&cx.options);
        self.latest = Some(cx.state.clone());
    }

    /// Returns the state of the latest snapshot that was due.
    pub fn latest(&mut self) -> Option<&AppliedState> {
        self.latest.as_mut()?.finish_deletions(DELETIONS_PER_TURN);
        self.latest.as_ref()
    }

    /// Same as [`latest`](Self::latest), but its deletions may be unfinished.
    pub fn peek(&self) -> Option<&AppliedState> {
        self.latest.as_ref()
    }

    pub fn restart(&mut self, options: &Options) {
        if let Some(state) = std::mem::take(self).latest {
            (options.discard)(state.into_machine());
        }
    }
}
