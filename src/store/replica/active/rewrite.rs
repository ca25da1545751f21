//! Memory from which an active replica can [write its log again](crate::log_rewrite).

use super::ActiveReplica;
use kvraft_core_api::Consensus;
use kvraft_storage::rewrite::{Base, keep_entries_after, rewrite};
use kvraft_storage::{Disk, LogError};

/// Maximum memory of the entries that are kept until they are applied, in bytes.
const MAX_UNAPPLIED_BYTES: usize = 16 << 20;

/// Maximum memory of the entries since the last [common snapshot](crate::common_snapshots), in
/// bytes. They are all needed, because a later state must not become a snapshot.
const MAX_UNCOVERED_BYTES: usize = 64 << 20;

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    pub(super) fn keep_uncovered_entries(&mut self) {
        let state = self.snapshots.newest_state(&self.cx).unwrap_or(&self.cx.state);
        let max_bytes = match self.cx.capabilities().independent_snapshots {
            true => MAX_UNAPPLIED_BYTES,
            false => MAX_UNCOVERED_BYTES,
        };
        keep_entries_after(&mut self.log, state.index(), max_bytes);
    }

    /// See [`log_rewrite::rewrite`](crate::log_rewrite::rewrite).
    pub fn rewrite_log(&mut self, target: &mut impl Disk) -> Result<u64, LogError> {
        let mut snapshot = self.snapshots.newest_state(&self.cx).cloned().and_then(|mut state| {
            while !state.finish_deletions(usize::MAX) {}
            state.snapshot()
        });
        let base = snapshot.as_mut().map(|(mark, parts)| Base { mark: mark.clone(), parts });
        rewrite(&mut self.log, base, target)
    }
}
