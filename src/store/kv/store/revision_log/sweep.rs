//! Compaction in small steps.
//!
//! Dropping millions of versions takes seconds, in which a replica could neither apply entries nor
//! answer. So a compaction only moves a mark, [`RevisionLog::compacted`], and reads before it are
//! refused from then on. The entries that follow sweep away the compacted changes, a bounded number
//! each ([`RevisionLog::sweep`]). The progress of the sweep is part of the state: it depends only
//! on the entries, is hashed, and is part of a snapshot.
//!
//! From version 7 on, that number depends only on the entry itself: see `sweep_pace.rs`. Before
//! that, each entry sweeps at least twice as many changes as the newest revision made, so that the
//! sweep catches up whatever the entries do. Up to version 4 there is no upper limit: the entry
//! after a deletion of a million keys sweeps two million changes. In versions 5 and 6, the limit is
//! [`MAX_SWEEP_PER_ENTRY`], and an entry sweeps more if the backlog is large.
//!
//! The changes *at* the mark are kept, because a watch may begin there. From version 4 on, the
//! versions that they replaced are dropped; otherwise deleting everything and compacting there
//! would free nothing. The log does not show the progress of this, so each entry searches for the
//! first changes at the mark that still need it. The replica remembers the position up to which it
//! found none, which is not part of the state.
//!
//! The deletions at the mark stay until the next compaction, and no client can remove them without
//! a write. If they counted against the quota, a full store would stay nearly full after all its
//! keys were deleted and compacted. So a deletion stops counting when the sweep has passed it
//! ([`RevisionLog::exempt_size`]). These are the deletions of one revision at most. Only the leader
//! uses the size, so it is not part of the state either.

use imbl::Vector;

use super::{RevisionLog, UnfinishedDeletion, end_of, index_from};
use crate::limits::STORED_ITEM_BYTES;
use crate::store::key_index::KeyIndex;
use crate::store::key_version::KeyVersion;
use crate::store::logged_change::LoggedChange;

/// Number of changes that one entry sweeps up to version 6, if the newest revision made few: a
/// fraction of a millisecond. Replicas must agree on it, so it must not change.
pub const SWEEP_PER_ENTRY: usize = 64;

/// Maximum number of changes that one entry sweeps in versions 5 and 6: some milliseconds. Replicas
/// must agree on it, too.
pub const MAX_SWEEP_PER_ENTRY: usize = 2048;

/// Returns the size of a version as a quota counts it.
fn stored_size(item: &KeyVersion) -> u64 {
    item.bytes() + STORED_ITEM_BYTES
}

/// Number of items that one entry may still sweep.
pub struct SweepBudget {
    /// Changes before the mark.
    before: usize,
    /// Versions that changes at the mark replaced.
    at_mark: usize,
}

impl SweepBudget {
    pub(crate) fn of(count: usize) -> SweepBudget {
        SweepBudget { before: count, at_mark: count }
    }
}

impl RevisionLog {
    /// True if a sweep has reached the end of the mark's changes. All changes since are later ones,
    /// so there is nothing to sweep until the mark moves.
    pub fn is_swept(&self) -> bool {
        self.cleared == end_of(self.compacted())
    }

    /// True if there is anything left to sweep.
    pub fn has_garbage(&self) -> bool {
        let before = self.first_change().is_some_and(|(it, _)| it < self.compacted());
        let is_hidden = self.unfinished().is_some_and(|revision| revision <= self.compacted());
        before || is_hidden || (self.clears_mark && self.next_at_mark().is_some())
    }

    /// Returns the first change at the mark whose replaced version may still exist.
    fn next_at_mark(&self) -> Option<LoggedChange> {
        if self.is_swept() {
            return None;
        }
        let mark = self.compacted();
        let next = self.log_from(self.cleared.max((mark, 0))).next();
        next.filter(|next| next.at.0 == mark).cloned()
    }

    /// Returns the number of items that the next entry sweeps, up to version 6. A transaction, a
    /// revoked lease or a deleted range may make any number of changes at once, so with a fixed
    /// number the sweep could fall behind forever.
    pub fn sweep_budget(&self) -> SweepBudget {
        let made = |log: &Vector<LoggedChange>| log.last().map(|last| last.at.1 as usize + 1);
        let newest = match self.unfinished.last() {
            Some(it) => made(&it.later).unwrap_or(it.made as usize),
            None => made(&self.log).unwrap_or(0),
        };
        let mut budget = newest.saturating_mul(2).max(SWEEP_PER_ENTRY);
        if self.is_bounded {
            budget = budget.max(self.left_to_sweep() / SWEEP_PER_ENTRY).min(MAX_SWEEP_PER_ENTRY);
        }
        SweepBudget::of(budget)
    }

    /// Returns the number of changes before the mark, including those not yet in the log.
    fn left_to_sweep(&self) -> usize {
        let mark = (self.compacted(), 0);
        let before = |log: &Vector<LoggedChange>| match log.front() {
            Some(first) if first.at < mark => index_from(log, mark),
            _ => 0,
        };
        let unfinished = self.unfinished.iter().take_while(|deletion| deletion.next < mark);
        let left = |it: &UnfinishedDeletion| (it.made - it.next.1) as usize + before(&it.later);
        before(&self.log) + unfinished.map(left).sum::<usize>()
    }

    /// Drops a bounded number of changes before the mark, each with the version that it replaced.
    /// Returns false if the next change belongs to a deletion that must be finished first.
    pub fn sweep(&mut self, keys: &mut KeyIndex, budget: &mut SweepBudget) -> bool {
        while budget.before > 0 {
            let Some(at) = self.first_change() else {
                return self.unfinished().is_none_or(|revision| revision > self.compacted());
            };
            if at.0 >= self.compacted() {
                return self.sweep_mark(keys, &mut budget.at_mark);
            }
            budget.before -= 1;
            let Some(change) = self.log.pop_front() else { return true };
            self.swept += 1;
            self.digest.remove(change.hash());
            // Earlier versions were dropped with earlier changes.
            let [replaced, deletion] = keys.forget(change.key(), at.0, change.is_deletion());
            if let Some(deletion) = &deletion
                && at < self.cleared
            {
                self.exempt_size = self.exempt_size.saturating_sub(stored_size(deletion));
            }
            self.forget(replaced.into_iter().chain(deletion));
        }
        true
    }

    /// Drops a bounded number of versions that changes at the mark replaced, once nothing is left
    /// before it. Versions that were already dropped do not count, so the result does not depend on
    /// what this replica remembers.
    fn sweep_mark(&mut self, keys: &mut KeyIndex, budget: &mut usize) -> bool {
        if self.cleared.0 < self.compacted() {
            // A transaction that deleted a key twice has left a remainder.
            self.exempt_size = 0;
        }
        while self.clears_mark && *budget > 0 {
            let Some(change) = self.next_at_mark() else {
                if self.unfinished() == Some(self.compacted()) {
                    return false;
                }
                // One entry makes all changes of a revision, so none will follow.
                self.cleared = end_of(self.compacted());
                return true;
            };
            let [replaced, _] = keys.forget(change.key(), change.at.0, false);
            *budget -= usize::from(replaced.is_some());
            self.forget(replaced);
            self.pass(keys, &change);
        }
        true
    }

    /// Moves past a change at the mark that has no replaced version left.
    fn pass(&mut self, keys: &KeyIndex, change: &LoggedChange) {
        let (revision, sub) = change.at;
        self.cleared = (revision, sub.saturating_add(1));
        if !change.is_deletion() {
            return;
        }
        let kept = keys.tombstone_at(change.key(), revision);
        self.exempt_size += kept.as_ref().map_or(0, stored_size);
        // The change would otherwise keep the deleted value in memory.
        if change.refers_to_deleted() {
            let index = self.index_from(change.at);
            self.log[index].stored = kept.unwrap_or_else(|| change.version());
        }
    }

    /// Moves past the change that was restored last, if the sweep has nothing to do up to there.
    /// Otherwise the first entry after a restore would visit millions of deletions at the mark, and
    /// they would count against the quota until then.
    pub(crate) fn pass_restored(&mut self, keys: &KeyIndex) {
        let mark = self.compacted();
        let next = self.cleared.max((mark, 0));
        let Some(change) = self.log.last().filter(|last| last.at == next).cloned() else { return };
        let versions = keys.old_versions(change.key()).unwrap_or_default();
        let has_replaced = versions.first().is_some_and(|oldest| oldest.mod_revision() < mark);
        if self.clears_mark && self.first_change() == Some((mark, 0)) && !has_replaced {
            self.pass(keys, &change);
        }
    }
}
