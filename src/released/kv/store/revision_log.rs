//! Released shape of the keys' history.

use std::sync::Arc;

use elsa::sync::FrozenBTreeMap;
use kvraft_kv::Refusal;
use kvraft_kv::hash::Digest;
use kvraft_kv::store::{self as current, KeyIndex, Position, SetResult, SweepBudget};
use kvraft_types::Revision;

use super::KeyVersion;

/// History of the keys: all changes since the last compaction.
#[derive(Debug)]
pub struct RevisionLog {
    log: current::RevisionLog,
    /// Changes that were read since the last change of the log. The hash tells apart those that a
    /// caller has noted at one position.
    lent: FrozenBTreeMap<(Position, u128), Box<LentChange>>,
}

type LentChange = (Position, Arc<KeyVersion>);

impl Clone for RevisionLog {
    fn clone(&self) -> RevisionLog {
        RevisionLog::of(self.log.clone())
    }
}

impl RevisionLog {
    pub(super) fn of(log: current::RevisionLog) -> RevisionLog {
        RevisionLog { log, lent: FrozenBTreeMap::new() }
    }

    fn lend(&self, change: &current::LoggedChange) -> &LentChange {
        let item = change.version();
        self.lent.insert((change.at, item.hash()), Box::new((change.at, KeyVersion::unpack(&item))))
    }

    /// Returns the log for a change, which outdates all that was lent.
    fn change(&mut self) -> &mut current::RevisionLog {
        self.lent = FrozenBTreeMap::new();
        &mut self.log
    }
}

/// Reads.
impl RevisionLog {
    /// True if the work of one entry is bounded.
    pub fn is_bounded(&self) -> bool {
        self.log.is_bounded()
    }

    /// Returns the revision before which nothing can be read; zero if everything can.
    pub fn compacted(&self) -> Revision {
        self.log.compacted()
    }

    /// Returns the revision of the last compaction, if there is one.
    pub fn last_compaction(&self) -> Option<Revision> {
        self.log.last_compaction()
    }

    pub fn bytes(&self) -> u64 {
        self.log.bytes()
    }

    /// Returns the numbers of changes and of past versions.
    pub fn counts(&self) -> (u64, u64) {
        self.log.counts()
    }

    /// Returns the first revision whose changes are not all in the log, if there is one.
    pub fn unfinished(&self) -> Option<Revision> {
        self.log.unfinished()
    }

    /// Returns the position of the first change that has not been swept.
    pub fn first_change(&self) -> Option<Position> {
        self.log.first_change()
    }

    /// True if there is anything left to sweep.
    pub fn has_garbage(&self) -> bool {
        self.log.has_garbage()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `has_garbage`")]
    pub fn has_rubbish(&self) -> bool {
        self.has_garbage()
    }

    /// Returns the number of items that the next entry sweeps.
    pub fn sweep_budget(&self) -> SweepBudget {
        self.log.sweep_budget()
    }

    /// Returns the changes after `revision`, and with them their number. `None` if some of them are
    /// not in the log yet.
    pub fn changes_after(
        &self,
        revision: Revision,
    ) -> Option<impl ExactSizeIterator<Item = &(Position, Arc<KeyVersion>)>> {
        Some(self.log.changes_after(revision)?.map(|change| self.lend(change)))
    }

    /// Returns the changes after this position, or all.
    pub fn log_after(
        &self,
        at: Option<Position>,
    ) -> impl Iterator<Item = &(Position, Arc<KeyVersion>)> {
        self.log.log_after(at).map(|change| self.lend(change))
    }

    /// Returns the changes from this position on.
    pub fn log_from(&self, at: Position) -> impl Iterator<Item = &(Position, Arc<KeyVersion>)> {
        self.log.log_from(at).map(|change| self.lend(change))
    }

    pub fn digest(&self) -> Digest {
        self.log.digest()
    }

    /// Computes the digest from scratch, in time proportional to the history.
    pub fn recompute_digest(&self, keys: &KeyIndex) -> Digest {
        self.log.recompute_digest(keys)
    }
}

/// Writes.
impl RevisionLog {
    /// Returns an empty history that begins at `compacted`; `None` if it begins with the first
    /// change.
    pub fn since(compacted: Option<Revision>) -> RevisionLog {
        RevisionLog::of(current::RevisionLog::since(compacted))
    }

    /// Starts to sweep the versions replaced at the mark, too.
    pub fn clear_marks(&mut self) {
        self.change().clear_marks();
    }

    /// Starts to bound the work of one entry.
    pub fn bound_entries(&mut self) {
        self.change().bound_entries();
    }

    /// Records that a key was set, as change number `sub` of its revision.
    pub fn note_set(&mut self, set: SetResult, sub: u32) {
        self.change().note_set(set, sub);
    }

    /// Records that a key was deleted, as change number `sub` of its revision.
    pub fn note_deletion(&mut self, before: &KeyVersion, deletion: Arc<KeyVersion>, sub: u32) {
        self.change().note_deletion(&before.pack(), deletion.pack(), sub);
    }

    /// Records a deletion whose keys [follow](RevisionLog::finish_deletion) later. Its first change
    /// is `next`, and its revision has made `made` changes by now.
    pub fn put_off(&mut self, next: Position, made: u32) {
        self.change().put_off(next, made);
    }

    /// Records the next deleted key of the first unfinished deletion.
    pub fn finish_deletion(&mut self, before: &KeyVersion, deletion: Arc<KeyVersion>) {
        self.change().finish_deletion(&before.pack(), deletion.pack());
    }

    /// Ends the first unfinished deletion.
    pub fn end_deletion(&mut self) {
        self.change().end_deletion();
    }

    /// Accounts for a version that is now kept as an old one.
    pub fn keep(&mut self, item: &KeyVersion) {
        self.change().keep(&item.pack());
    }

    /// Accounts for old versions that were dropped.
    pub fn forget(&mut self, items: impl IntoIterator<Item = Arc<KeyVersion>>) {
        self.change().forget(items.into_iter().map(|item| item.pack()));
    }

    /// Refuses all reads before `at` from now on. `now` is the store's revision.
    pub fn compact(&mut self, at: Revision, now: Revision) -> Result<(), Refusal> {
        self.change().compact(at, now)
    }

    /// Drops a bounded number of changes before the mark, each with the version that it replaced.
    /// Returns false if the next change belongs to a deletion that must be finished first.
    pub fn sweep(&mut self, keys: &mut KeyIndex, budget: &mut SweepBudget) -> bool {
        self.change().sweep(keys, budget)
    }

    /// Restores a change. Changes must come in order.
    pub fn restore_change(
        &mut self,
        at: Position,
        item: Arc<KeyVersion>,
    ) -> Result<(), &'static str> {
        self.change().restore_change(at, item.pack())
    }
}
