//! History of the keys: their past versions and all changes, from the machine's version 3 on.
//!
//! # The problem
//!
//! A read may request the keys as of a past revision, and a watch every change since one. Neither
//! may cost a copy of everything, and history that is no longer needed must go.
//!
//! # The rule
//!
//! Versions are stored in two persistent structures, so that a clone still costs O(1):
//!
//! - The **log** maps a position (revision, number within the transaction) to the version that the
//!   change made. Watches read it.
//! - The **old versions** of a key are all its versions except the latest, including deletions.
//!   Reads of past revisions search them, together with the latest version. They are stored with
//!   the [keys](super::key_index).
//!
//! Both share the same [`KeyVersion`]s, so each key and value is stored only once.
//!
//! A version that was replaced at revision *s* is readable up to *s* − 1. So a compaction at *c*
//! may drop it if *s* ≤ *c*. It may also drop a deletion at or before *c*, because finding nothing
//! means the same.
//!
//! # Compaction in small steps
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
//!
//! # Caveats
//!
//! Changes before version 3 are unknown. In a cluster that was raised to it, history begins as if
//! it had been compacted at the revision of the raise. That revision can be read, but its changes
//! are not in the log. So a watch that begins there is canceled like one that begins earlier.

use imbl::Vector;

use super::key_index::{KeyIndex, SetResult};
use super::key_version::KeyVersion;
use crate::Refusal;
use crate::hash::{self, Digest};
use crate::limits::STORED_ITEM_BYTES;
use kvraft_types::Revision;

/// Position in the log: a revision, and the number of the change within it, from 0.
pub type Position = (Revision, u32);

/// Number of changes that one entry sweeps up to version 6, if the newest revision made few: a
/// fraction of a millisecond. Replicas must agree on it, so it must not change.
pub const SWEEP_PER_ENTRY: usize = 64;

/// Maximum number of changes that one entry sweeps in versions 5 and 6: some milliseconds. Replicas
/// must agree on it, too.
pub const MAX_SWEEP_PER_ENTRY: usize = 2048;

/// Returns a position after all changes of a revision.
fn end_of(revision: Revision) -> Position {
    (revision, u32::MAX)
}

/// Returns the size of a version as a quota counts it.
fn stored_size(item: &KeyVersion) -> u64 {
    item.bytes() + STORED_ITEM_BYTES
}

#[derive(Clone, Debug)]
pub struct RevisionLog {
    /// Revision before which nothing can be read. `None` means never compacted. This differs from
    /// zero, although everything can be read in both cases: etcd accepts one compaction at zero.
    compacted: Option<Revision>,
    /// Changes in the order of their positions. The log grows at its end and is swept from its
    /// beginning.
    log: Vector<(Position, KeyVersion)>,
    /// Number of past versions of all keys, including deletions.
    old_versions: u64,
    /// From version 4 on: the versions replaced at the mark are swept, too.
    clears_mark: bool,
    /// From version 5 on: an entry sweeps a bounded number of changes, and walks over no more than
    /// [`MAX_WALKED_KEYS`](crate::limits::MAX_WALKED_KEYS) keys.
    is_bounded: bool,
    /// Deletions whose changes follow those in the log: see [`deletion`](super::deletion).
    unfinished: Vec<UnfinishedDeletion>,
    /// Position before which no change at the mark has left a version to drop. Not part of the
    /// state: a replica that does not know it searches again.
    cleared: Position,
    /// Stored size of the deletions before `cleared`.
    exempt_size: u64,
    /// Bytes of the keys and values of past versions.
    bytes: u64,
    /// Sum of the hashes of all changes and past versions.
    digest: Digest,
}

/// Deletion whose changes are not all in the log.
#[derive(Clone, Debug)]
struct UnfinishedDeletion {
    /// Position of its next change.
    next: Position,
    /// Number of changes that its revision had made when it ended.
    made: u32,
    /// Changes made after it and before the next unfinished deletion.
    later: Vector<(Position, KeyVersion)>,
}

/// Number of items that one entry may still sweep.
pub struct SweepBudget {
    /// Changes before the mark.
    before: usize,
    /// Versions that changes at the mark replaced.
    at_mark: usize,
}

impl SweepBudget {
    pub(super) fn of(count: usize) -> SweepBudget {
        SweepBudget { before: count, at_mark: count }
    }
}

impl RevisionLog {
    /// Returns an empty history that begins at `compacted`; `None` if it begins with the first
    /// change.
    pub fn since(compacted: Option<Revision>) -> RevisionLog {
        let (log, past) = (Vector::new(), 0);
        let (clears_mark, is_bounded, cleared) = (false, false, Position::default());
        let (unfinished, bytes, digest) = (Vec::new(), 0, Digest::default());
        RevisionLog {
            compacted,
            log,
            old_versions: past,
            clears_mark,
            is_bounded,
            unfinished,
            cleared,
            exempt_size: 0,
            bytes,
            digest,
        }
    }

    /// Starts to sweep the versions replaced at the mark, too.
    pub fn clear_marks(&mut self) {
        self.clears_mark = true;
    }

    /// Starts to bound the work of one entry.
    pub fn bound_entries(&mut self) {
        self.is_bounded = true;
    }

    /// True if the work of one entry is bounded.
    pub fn is_bounded(&self) -> bool {
        self.is_bounded
    }

    /// Returns the revision before which nothing can be read; zero if everything can.
    pub fn compacted(&self) -> Revision {
        self.compacted.unwrap_or_default()
    }

    /// Returns the revision of the last compaction, if there is one.
    pub fn last_compaction(&self) -> Option<Revision> {
        self.compacted
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the stored size of the deletions that are kept only for watches that begin at the
    /// mark.
    pub fn exempt_size(&self) -> u64 {
        self.exempt_size
    }

    /// Returns the numbers of changes and of past versions.
    pub fn counts(&self) -> (u64, u64) {
        (self.log.len() as u64, self.old_versions)
    }

    /// Records that a key was set, as change number `sub` of its revision.
    pub fn note_set(&mut self, set: SetResult, sub: u32) {
        let SetResult { before, current: now, undone } = set;
        let revision = now.mod_revision();
        if let Some(before) = before.filter(|before| before.mod_revision() < revision) {
            self.keep(&before);
        }
        self.forget(undone);
        self.append((revision, sub), now);
    }

    /// Records that a key was deleted, as change number `sub` of its revision.
    pub fn note_deletion(&mut self, before: &KeyVersion, deletion: KeyVersion, sub: u32) {
        let revision = deletion.mod_revision();
        self.keep_deleted(before, &deletion);
        self.append((revision, sub), deletion);
    }

    fn keep_deleted(&mut self, before: &KeyVersion, deletion: &KeyVersion) {
        if before.mod_revision() < deletion.mod_revision() {
            self.keep(before);
        }
        self.keep(deletion);
    }

    /// Records a deletion whose keys [follow](RevisionLog::finish_deletion) later. Its first change
    /// is `next`, and its revision has made `made` changes by now.
    pub fn put_off(&mut self, next: Position, made: u32) {
        self.unfinished.push(UnfinishedDeletion { next, made, later: Vector::new() });
    }

    /// Records the next deleted key of the first unfinished deletion.
    pub fn finish_deletion(&mut self, before: &KeyVersion, deletion: KeyVersion) {
        self.keep_deleted(before, &deletion);
        let Some(unfinished) = self.unfinished.first_mut() else { return };
        let at = unfinished.next;
        unfinished.next.1 += 1;
        self.digest.add(hash::of_change(deletion.hash(), at.1));
        self.log.push_back((at, deletion));
    }

    /// Ends the first unfinished deletion.
    pub fn end_deletion(&mut self) {
        if !self.unfinished.is_empty() {
            self.log.append(self.unfinished.remove(0).later);
        }
    }

    /// Returns the first revision whose changes are not all in the log, if there is one.
    pub fn unfinished(&self) -> Option<Revision> {
        self.unfinished.first().map(|it| it.next.0)
    }

    /// Accounts for a version that is now kept as an old one.
    pub fn keep(&mut self, item: &KeyVersion) {
        self.old_versions += 1;
        self.bytes += item.bytes();
        self.digest.add(hash::of_old_version(item.hash()));
    }

    /// Accounts for old versions that were dropped.
    pub fn forget(&mut self, items: impl IntoIterator<Item = KeyVersion>) {
        for item in items {
            self.old_versions -= 1;
            self.bytes -= item.bytes();
            self.digest.remove(hash::of_old_version(item.hash()));
        }
    }

    fn append(&mut self, at: Position, item: KeyVersion) {
        self.digest.add(hash::of_change(item.hash(), at.1));
        let log = self.unfinished.last_mut().map_or(&mut self.log, |it| &mut it.later);
        log.push_back((at, item));
    }

    /// Refuses all reads before `at` from now on. `now` is the store's revision.
    pub fn compact(&mut self, at: Revision, now: Revision) -> Result<(), Refusal> {
        if Some(at) <= self.compacted {
            return Err(Refusal::Compacted);
        }
        if at > now {
            return Err(Refusal::FutureRevision);
        }
        self.compacted = Some(at);
        Ok(())
    }

    /// Returns the position of the first change that has not been swept.
    pub fn first_change(&self) -> Option<Position> {
        self.log.front().map(|(at, _)| *at)
    }

    /// True if `revision` is the mark, and the log has none of its changes.
    pub fn begins_after(&self, revision: Revision) -> bool {
        let is_logged = || self.log_from((revision, 0)).next().is_some_and(|it| it.0.0 == revision);
        let is_unfinished = self.unfinished().is_some_and(|it| it <= revision);
        self.compacted == Some(revision) && !is_unfinished && !is_logged()
    }

    /// True if a sweep has reached the end of the mark's changes. All changes since are later ones,
    /// so there is nothing to sweep until the mark moves.
    pub fn is_swept(&self) -> bool {
        self.cleared == end_of(self.compacted())
    }

    /// True if there is anything left to sweep.
    pub fn has_garbage(&self) -> bool {
        let before = self.first_change().is_some_and(|(it, _)| it < self.compacted());
        let is_hidden = self.unfinished().is_some_and(|it| it <= self.compacted());
        before || is_hidden || (self.clears_mark && self.next_at_mark().is_some())
    }

    /// Returns the first change at the mark whose replaced version may still exist.
    fn next_at_mark(&self) -> Option<(Position, KeyVersion)> {
        if self.is_swept() {
            return None;
        }
        let mark = self.compacted();
        let next = self.log_from(self.cleared.max((mark, 0))).next();
        next.filter(|(at, _)| at.0 == mark).cloned()
    }

    /// Returns the number of items that the next entry sweeps, up to version 6. A transaction, a
    /// revoked lease or a deleted range may make any number of changes at once, so with a fixed
    /// number the sweep could fall behind forever.
    pub fn sweep_budget(&self) -> SweepBudget {
        let made = |log: &Vector<(Position, _)>| log.last().map(|((_, sub), _)| *sub as usize + 1);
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
        let before = |log: &Vector<(Position, _)>| match log.front() {
            Some((first, _)) if *first < mark => {
                log.binary_search_by(|(at, _)| at.cmp(&mark)).unwrap_or_else(|next| next)
            }
            _ => 0,
        };
        let unfinished = self.unfinished.iter().take_while(|it| it.next < mark);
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
            let Some((at, item)) = self.log.pop_front() else { return true };
            self.digest.remove(hash::of_change(item.hash(), at.1));
            // Earlier versions were dropped with earlier changes.
            let [replaced, deletion] = keys.forget(item.key(), at.0, item.is_tombstone());
            if deletion.is_some() && at < self.cleared {
                self.exempt_size = self.exempt_size.saturating_sub(stored_size(&item));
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
            let Some((at, item)) = self.next_at_mark() else {
                if self.unfinished() == Some(self.compacted()) {
                    return false;
                }
                // One entry makes all changes of a revision, so none will follow.
                self.cleared = end_of(self.compacted());
                return true;
            };
            let [replaced, _] = keys.forget(item.key(), at.0, false);
            *budget -= usize::from(replaced.is_some());
            self.forget(replaced);
            self.pass(keys, at, &item);
        }
        true
    }

    /// Moves past a change at the mark that has no replaced version left.
    fn pass(&mut self, keys: &KeyIndex, (revision, sub): Position, item: &KeyVersion) {
        self.cleared = (revision, sub.saturating_add(1));
        let kept = || keys.old_versions(item.key())?.exactly(revision);
        if item.is_tombstone() && kept().is_some_and(KeyVersion::is_tombstone) {
            self.exempt_size += stored_size(item);
        }
    }

    /// Moves past the change that was restored last, if the sweep has nothing to do up to there.
    /// Otherwise the first entry after a restore would visit millions of deletions at the mark, and
    /// they would count against the quota until then.
    pub(super) fn pass_restored(&mut self, keys: &KeyIndex) {
        let mark = self.compacted();
        let next = self.cleared.max((mark, 0));
        let Some((at, item)) = self.log.last().filter(|(at, _)| *at == next).cloned() else {
            return;
        };
        let oldest = keys.old_versions(item.key()).and_then(|versions| versions.first());
        let has_replaced = oldest.is_some_and(|oldest| oldest.mod_revision() < mark);
        if self.clears_mark && self.first_change() == Some((mark, 0)) && !has_replaced {
            self.pass(keys, at, &item);
        }
    }

    /// Returns the changes after `revision`, and with them their number. `None` if some of them are
    /// not in the log yet.
    pub fn changes_after(
        &self,
        revision: Revision,
    ) -> Option<impl ExactSizeIterator<Item = &(Position, KeyVersion)>> {
        let first = self.index_of(end_of(revision)).unwrap_or_else(|next| next);
        let is_finished = self.unfinished.is_empty();
        is_finished.then(|| self.log.focus().narrow(first..).into_iter())
    }

    /// Returns the changes after this position, or all.
    pub fn log_after(&self, at: Option<Position>) -> impl Iterator<Item = &(Position, KeyVersion)> {
        let first =
            at.map_or(0, |at| self.index_of(at).map_or_else(|next| next, |index| index + 1));
        self.log.focus().narrow(first..).into_iter()
    }

    /// Returns the changes from this position on.
    pub fn log_from(&self, at: Position) -> impl Iterator<Item = &(Position, KeyVersion)> {
        let first = self.index_of(at).unwrap_or_else(|next| next);
        self.log.focus().narrow(first..).into_iter()
    }

    /// Returns the index of a change in the log, or else that of the next one.
    fn index_of(&self, at: Position) -> Result<usize, usize> {
        self.log.binary_search_by(|(it, _)| it.cmp(&at))
    }

    pub fn digest(&self) -> Digest {
        self.with_mark(self.digest)
    }

    /// Computes the digest from scratch, in time proportional to the history.
    pub fn recompute_digest(&self, keys: &KeyIndex) -> Digest {
        let mut digest = Digest::default();
        keys.old_versions_after(None).filter_map(|(_, item)| item).for_each(|item| {
            digest.add(hash::of_old_version(hash::of_item_ref(item.fields())));
        });
        self.log.iter().for_each(|(at, item)| {
            digest.add(hash::of_change(hash::of_item_ref(item.fields()), at.1));
        });
        self.with_mark(digest)
    }

    fn with_mark(&self, mut digest: Digest) -> Digest {
        digest.add(hash::of_compacted(self.compacted));
        digest
    }

    /// Restores a change. Changes must come in order.
    pub fn restore_change(&mut self, at: Position, item: KeyVersion) -> Result<(), &'static str> {
        let next = match self.log.last() {
            Some((last, _)) if last.0 == at.0 => last.1.checked_add(1),
            Some((last, _)) if last.0 > at.0 => None,
            // A sweep may stop between any two changes, even of one revision. So if the first
            // revision in the log is compacted, its first changes may be missing.
            None if at.0 < self.compacted() => Some(at.1),
            _ => Some(0),
        };
        if next != Some(at.1) {
            return Err("the changes are out of order");
        }
        self.append(at, item);
        Ok(())
    }
}
