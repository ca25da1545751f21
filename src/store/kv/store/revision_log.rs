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
//! means the same. `sweep.rs` does so in small steps.
//!
//! # Caveats
//!
//! Changes before version 3 are unknown. In a cluster that was raised to it, history begins as if
//! it had been compacted at the revision of the raise. That revision can be read, but its changes
//! are not in the log. So a watch that begins there is canceled like one that begins earlier.

mod sweep;

use imbl::Vector;

use super::key_index::{KeyIndex, SetResult};
use super::key_version::KeyVersion;
use super::logged_change::{LoggedChange, Position};
use crate::Refusal;
use crate::hash::{self, Digest};
use kvraft_types::Revision;
pub use sweep::{SWEEP_PER_ENTRY, SweepBudget};

/// Returns a position after all changes of a revision.
fn end_of(revision: Revision) -> Position {
    (revision, u32::MAX)
}

/// Returns the index of a change in a log, or else that of the next one.
fn index_from(log: &Vector<LoggedChange>, at: Position) -> usize {
    log.binary_search_by(|change| change.at.cmp(&at)).unwrap_or_else(|next| next)
}

#[derive(Clone, Debug)]
pub struct RevisionLog {
    /// Revision before which nothing can be read. `None` means never compacted. This differs from
    /// zero, although everything can be read in both cases: etcd accepts one compaction at zero.
    compacted: Option<Revision>,
    /// Changes in the order of their positions. The log grows at its end and is swept from its
    /// beginning.
    pub(super) log: Vector<LoggedChange>,
    /// Number of changes that have left the log since this copy began. Not part of the state.
    pub(super) swept: usize,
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
    later: Vector<LoggedChange>,
}

impl RevisionLog {
    /// Returns an empty history that begins at `compacted`; `None` if it begins with the first
    /// change.
    pub fn since(compacted: Option<Revision>) -> RevisionLog {
        RevisionLog {
            compacted,
            log: Vector::new(),
            swept: 0,
            old_versions: 0,
            clears_mark: false,
            is_bounded: false,
            unfinished: Vec::new(),
            cleared: Position::default(),
            exempt_size: 0,
            bytes: 0,
            digest: Digest::default(),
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
        let stored = self.keep_deleted(before, deletion);
        self.append((revision, sub), stored);
    }

    /// Accounts for a deletion. Returns the version to which its [change](LoggedChange) refers.
    fn keep_deleted(&mut self, before: &KeyVersion, deletion: KeyVersion) -> KeyVersion {
        self.keep(&deletion);
        if before.mod_revision() >= deletion.mod_revision() {
            return deletion;
        }
        self.keep(before);
        before.clone()
    }

    /// Records a deletion whose keys [follow](RevisionLog::finish_deletion) later. Its first change
    /// is `next`, and its revision has made `made` changes by now.
    pub fn put_off(&mut self, next: Position, made: u32) {
        self.unfinished.push(UnfinishedDeletion { next, made, later: Vector::new() });
    }

    /// Records the next deleted key of the first unfinished deletion.
    pub fn finish_deletion(&mut self, before: &KeyVersion, deletion: KeyVersion) {
        let stored = self.keep_deleted(before, deletion);
        let Some(unfinished) = self.unfinished.first_mut() else { return };
        let change = LoggedChange { at: unfinished.next, stored };
        unfinished.next.1 += 1;
        self.digest.add(change.hash());
        self.log.push_back(change);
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

    fn append(&mut self, at: Position, stored: KeyVersion) {
        let change = LoggedChange { at, stored };
        self.digest.add(change.hash());
        let log = self.unfinished.last_mut().map_or(&mut self.log, |it| &mut it.later);
        log.push_back(change);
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
        self.log.front().map(|first| first.at)
    }

    /// True if `revision` is the mark, and the log has none of its changes.
    pub fn begins_after(&self, revision: Revision) -> bool {
        let is_logged =
            || self.log_from((revision, 0)).next().is_some_and(|next| next.at.0 == revision);
        let is_unfinished = self.unfinished().is_some_and(|it| it <= revision);
        self.compacted == Some(revision) && !is_unfinished && !is_logged()
    }

    /// Returns the changes after `revision`, and with them their number. `None` if some of them are
    /// not in the log yet.
    pub fn changes_after(
        &self,
        revision: Revision,
    ) -> Option<impl ExactSizeIterator<Item = &LoggedChange>> {
        let first = self.index_from(end_of(revision));
        let is_finished = self.unfinished.is_empty();
        is_finished.then(|| self.log.focus().narrow(first..).into_iter())
    }

    /// Returns the changes after this position, or all.
    pub fn log_after(&self, at: Option<Position>) -> impl Iterator<Item = &LoggedChange> {
        let first = self.log_from(at.unwrap_or_default());
        first.skip_while(move |change| Some(change.at) == at)
    }

    /// Returns the changes from this position on.
    pub fn log_from(&self, at: Position) -> impl Iterator<Item = &LoggedChange> {
        self.log.focus().narrow(self.index_from(at)..).into_iter()
    }

    pub(super) fn index_from(&self, at: Position) -> usize {
        index_from(&self.log, at)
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
        self.log.iter().for_each(|change| {
            digest.add(hash::of_change(hash::of_item_ref(change.version().fields()), change.at.1));
        });
        self.with_mark(digest)
    }

    fn with_mark(&self, mut digest: Digest) -> Digest {
        digest.add(hash::of_compacted(self.compacted));
        digest
    }

    /// Restores a change. Changes must come in order.
    pub fn restore_change(&mut self, at: Position, item: KeyVersion) -> Result<(), &'static str> {
        let next = match self.log.last().map(|last| last.at) {
            Some(last) if last.0 == at.0 => last.1.checked_add(1),
            Some(last) if last.0 > at.0 => None,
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
