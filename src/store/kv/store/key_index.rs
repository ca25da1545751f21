//! All keys in order: existing keys, each with its history, and the history of deleted keys.
//!
//! # Separate maps
//! A write finds a key and its history with one search, and updates both there. Deleted keys are
//! stored separately, so that reads of current keys do not walk over them. In a queue, where keys
//! come and go, far more keys may be deleted than exist. And a deleted range stays as it was until
//! its [deletion](super::deletion) is finished.

use std::iter::Peekable;
use std::ops::Bound;

use bytes::Bytes;

use super::inline_key::InlineKey;
use super::key_version::KeyVersion;
use super::old_versions::OldVersions;
use super::tombstoned_key::TombstonedKey;
use super::tree::{self, Keyed, Tree};
use crate::after;
use kvraft_types::Revision;

/// Ordered keys, existing and deleted, with their history. A clone costs O(1).
///
/// All versions are behind pointers, so that copying a tree node does not copy the handles of its
/// values.
#[derive(Clone, Debug, Default)]
pub struct KeyIndex {
    live: Tree<LiveKey>,
    /// Deleted keys; each has old versions.
    tombstoned: Tree<TombstonedKey>,
    /// Unfinished deletions, the earliest first. A key may have been put again since, and be in a
    /// later deletion, in `there` or in `gone` as well. Each place then holds a part of its
    /// history.
    pending: Vec<PendingDeletion>,
}

/// Key that exists.
#[derive(Clone, Debug)]
pub struct LiveKey {
    pub item: KeyVersion,
    pub history: OldVersions,
}

/// Keys that existed when a range was deleted.
#[derive(Clone, Debug)]
struct PendingDeletion {
    revision: Revision,
    /// Never empty.
    keys: Tree<LiveKey>,
}

/// Key that exists or existed.
#[derive(Clone, Copy)]
pub struct Versions<'a> {
    pub key: &'a [u8],
    last: &'a KeyVersion,
    earlier: &'a OldVersions,
    /// Set if the key no longer exists.
    tombstoned: Option<&'a TombstonedKey>,
}

/// Range of positions in key order.
type IndexRange = std::ops::Range<usize>;

/// Number of keys up to which removing them one by one is less work than cutting trees.
const BULK_THRESHOLD: usize = 16;

/// Range between two keys.
pub type Range<'k> = (Bound<&'k [u8]>, Bound<&'k [u8]>);

/// Existing keys, each with its history.
pub type LiveKeys<'a> = tree::Iter<'a, LiveKey>;

/// Result of setting a key.
pub struct SetResult {
    pub before: Option<KeyVersion>,
    pub current: KeyVersion,
    /// Deletion at the same revision, which the put has cancelled.
    pub undone: Option<KeyVersion>,
}

/// Some keys of the first unfinished deletion.
pub struct DeletionBatch {
    pub revision: Revision,
    pub keys: Tree<LiveKey>,
    /// True if these are its last keys.
    pub is_last: bool,
}

impl<'a> Versions<'a> {
    /// Returns the version at `revision`, if the key existed then and that is known.
    pub fn at(self, revision: Revision) -> Option<&'a KeyVersion> {
        if self.tombstoned.is_some_and(|key| key.deleted_at <= revision) {
            return None;
        }
        let last = Some(self.last).filter(|last| last.mod_revision() <= revision);
        last.or_else(|| self.earlier.at(revision)).filter(|item| !item.is_tombstone())
    }

    /// Returns all versions but the current one, including deletions.
    fn past(self) -> impl Iterator<Item = KeyVersion> + 'a {
        let newest = self.tombstoned.into_iter().flat_map(TombstonedKey::newest);
        self.earlier.iter().cloned().chain(newest)
    }

    fn of_live(live: &'a LiveKey) -> Versions<'a> {
        Versions { key: live.key(), last: &live.item, earlier: &live.history, tombstoned: None }
    }

    fn of_tombstoned(key: &'a TombstonedKey) -> Versions<'a> {
        Versions { key: key.key(), last: &key.last, earlier: &key.earlier, tombstoned: Some(key) }
    }
}

fn next_key<'a, V: Keyed>(keys: &mut Peekable<tree::Iter<'a, V>>) -> Option<&'a [u8]> {
    keys.peek().copied().map(V::key)
}

impl KeyIndex {
    /// Returns the number of existing keys.
    pub fn count(&self) -> usize {
        self.live.len()
    }

    pub fn get(&self, key: &[u8]) -> Option<&KeyVersion> {
        self.live.get(key).map(|live| &live.item)
    }

    /// Returns the last existing key.
    pub fn last(&self) -> Option<&[u8]> {
        self.live.last().map(LiveKey::key)
    }

    /// Returns the existing keys of a range.
    pub fn range(&self, range: Range<'_>) -> LiveKeys<'_> {
        self.live.range(range)
    }

    /// Returns the number of keys in a range, existing and deleted.
    pub fn count_all(&self, range: Range<'_>) -> usize {
        match self.is_finished() {
            true => self.live.range(range).len() + self.tombstoned.range(range).len(),
            false => self.all(range, Revision(0)).count(),
        }
    }

    /// Returns all keys of a range, existing and deleted, each with its versions at `revision` and
    /// before. Yields `None` for a key that was deleted by then and whose deletion is unfinished.
    pub fn all<'s>(
        &'s self,
        range: Range<'_>,
        revision: Revision,
    ) -> impl Iterator<Item = Option<Versions<'s>>> + use<'s> {
        let deleted = self.pending.iter().map(|it| (revision < it.revision, &it.keys));
        let trees = deleted.chain([(true, &self.live)]);
        let mut trees: Vec<_> =
            trees.map(|(is_known, keys)| (is_known, keys.range(range).peekable())).collect();
        let mut tombstoned = self.tombstoned.range(range).peekable();
        std::iter::from_fn(move || {
            let next = trees.iter_mut().filter_map(|(_, keys)| next_key(keys));
            let next = next.chain(next_key(&mut tombstoned)).min()?;
            let mut found = None;
            for (is_known, keys) in &mut trees {
                let entry = keys.next_if(|it| it.key() == next).filter(|_| *is_known);
                found = found.or(entry.map(Versions::of_live));
            }
            let entry = tombstoned.next_if(|it| it.key() == next);
            Some(found.or(entry.map(Versions::of_tombstoned)))
        })
    }

    /// Returns the version of one key at `revision`, if it existed then and that is known.
    pub fn at(&self, key: &[u8], revision: Revision) -> Option<&KeyVersion> {
        let mut deleted = self.pending.iter().filter(|it| revision < it.revision);
        let live = deleted.find_map(|it| it.keys.get(key)).or_else(|| self.live.get(key));
        match live {
            Some(live) => Versions::of_live(live).at(revision),
            None => Versions::of_tombstoned(self.tombstoned.get(key)?).at(revision),
        }
    }

    /// Sets a key to the version that `make` builds from the current one. With `has_history`, the
    /// current version becomes an old version, unless it was made at the same revision: no reader
    /// can have seen a version that came and went within one transaction.
    pub fn set(
        &mut self,
        key: Bytes,
        has_history: bool,
        make: impl FnOnce(Bytes, Option<&KeyVersion>) -> KeyVersion,
    ) -> SetResult {
        if let Some(LiveKey { item, history }) = self.live.get_mut(&key) {
            let now = make(key, Some(item));
            let before = std::mem::replace(item, now.clone());
            if has_history && before.mod_revision() < now.mod_revision() {
                history.push(before.clone());
            }
            return SetResult { before: Some(before), current: now, undone: None };
        }
        // A search costs less than preparing the tree for a change that does not happen.
        let has_tombstone = self.tombstoned.contains(&key);
        let history = if has_tombstone { self.tombstoned.remove(&key) } else { None };
        let mut history = history.map(TombstonedKey::unpack).unwrap_or_default();
        let now = make(key, None);
        let undone = history.remove_tombstone(now.mod_revision());
        self.live.insert(LiveKey { item: now.clone(), history });
        SetResult { before: None, current: now, undone }
    }

    /// Removes a key together with its history.
    pub fn take(&mut self, key: &[u8]) -> Option<LiveKey> {
        self.live.remove(key)
    }

    /// Removes all these keys, which must exist. Where no other keys lie between them, this takes
    /// no longer for many than for one.
    pub fn take_all(&mut self, keys: &Tree<InlineKey>) -> Tree<LiveKey> {
        let mut taken = Tree::default();
        for run in self.runs(keys) {
            let ends = (keys.nth(run.start), keys.nth(run.end - 1));
            let (Some(first), Some(last)) = ends else { continue };
            taken.append(if run.len() > BULK_THRESHOLD {
                self.live.take_range(first.as_bytes(), Some(&after(last.as_bytes())))
            } else {
                let names = run.filter_map(|index| keys.nth(index));
                names.filter_map(|key| self.live.remove(key.as_bytes())).collect()
            });
        }
        taken
    }

    /// Splits existing keys into runs, each given by its positions. A run of more than
    /// [`BULK_THRESHOLD`] keys has no other key between its first and its last.
    fn runs(&self, keys: &Tree<InlineKey>) -> Vec<IndexRange> {
        let all = 0..keys.len();
        let (mut runs, mut left) = (Vec::new(), Vec::from_iter([all]));
        while let Some(indexes) = left.pop() {
            let ends = (keys.nth(indexes.start), keys.nth(indexes.end.saturating_sub(1)));
            let (Some(first), Some(last)) = ends else { continue };
            let range = (Bound::Included(first.as_bytes()), Bound::Included(last.as_bytes()));
            if indexes.len() <= BULK_THRESHOLD || self.live.range(range).len() == indexes.len() {
                runs.push(indexes);
            } else {
                let middle = indexes.start + indexes.len() / 2;
                left.extend([middle..indexes.end, indexes.start..middle]);
            }
        }
        runs
    }

    /// Removes a range of keys; an empty end means no upper bound.
    pub fn take_range(&mut self, start: &[u8], end: &[u8]) -> Tree<LiveKey> {
        self.live.take_range(start, (!end.is_empty()).then_some(end))
    }

    /// Stores the history of a key that this deletion removed.
    pub fn add_tombstone(&mut self, live: LiveKey, deletion: KeyVersion) {
        self.tombstoned.insert(live.with_tombstone(deletion));
    }

    /// Returns the past versions of a key: the first part, if unfinished deletions split them.
    pub(super) fn old_versions(&self, key: &[u8]) -> Option<OldVersions> {
        let deleted = self.pending.iter().find_map(|it| it.keys.get(key));
        match deleted.or_else(|| self.live.get(key)) {
            Some(live) => Some(live.history.clone()),
            None => Some(self.tombstoned.get(key)?.clone().unpack()),
        }
    }

    /// Returns the deletion of a key at `revision` itself, if it is kept.
    pub(super) fn tombstone_at(&self, key: &[u8], revision: Revision) -> Option<KeyVersion> {
        self.old_versions(key)?.exactly(revision).filter(|item| item.is_tombstone()).cloned()
    }

    /// Drops the version that a change at `revision` replaced, and the deletion, if the change was
    /// one. No earlier change is left.
    pub fn forget(
        &mut self,
        key: &[u8],
        revision: Revision,
        is_deletion: bool,
    ) -> [Option<KeyVersion>; 2] {
        let forget = |history: &mut OldVersions| {
            let replaced = history.remove_before(revision);
            let deletion = if is_deletion { history.remove_tombstone(revision) } else { None };
            [replaced, deletion]
        };
        if let Some(deleted) = self.pending.iter_mut().find(|it| it.keys.contains(key)) {
            let live = deleted.keys.get_mut(key);
            return live.map_or([None, None], |live| forget(&mut live.history));
        }
        if let Some(live) = self.live.get_mut(key) {
            return forget(&mut live.history);
        }
        self.change_tombstoned(key, forget).unwrap_or_default()
    }

    /// Changes the history of a deleted key, if there is one. It is removed with its last version.
    fn change_tombstoned<T>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut OldVersions) -> T,
    ) -> Option<T> {
        let entry = self.tombstoned.get_mut(key)?;
        let earlier = std::mem::take(&mut entry.earlier);
        let mut history = TombstonedKey { earlier, ..entry.clone() }.unpack();
        let result = change(&mut history);
        match TombstonedKey::pack(history) {
            Some(changed) => *entry = changed,
            None => drop(self.tombstoned.remove(key)),
        }
        Some(result)
    }

    /// Returns every past version after this one, or all, by key and revision, each with its key.
    /// After the versions of each key comes `None`, even if there are none: it shows that the key
    /// was visited. All deletions must be finished.
    pub fn old_versions_after(
        &self,
        after: Option<(Bytes, Revision)>,
    ) -> impl Iterator<Item = (&[u8], Option<KeyVersion>)> + '_ {
        let (key, revision) = after.unwrap_or_default();
        let rest = self.all((Bound::Included(&key), Bound::Unbounded), Revision(u64::MAX));
        rest.flatten()
            .flat_map(|versions| {
                versions.past().map(Some).chain([None]).map(move |item| (versions.key, item))
            })
            .skip_while(move |(of, item)| {
                *of == key && item.as_ref().is_some_and(|item| item.mod_revision() <= revision)
            })
    }

    /// Restores a key. Keys must come in ascending order.
    pub fn restore(&mut self, item: KeyVersion) {
        self.live.push(LiveKey { item, history: OldVersions::default() });
    }

    /// Restores a past version of a key, which must be newer than those restored before.
    pub fn restore_old_version(&mut self, item: KeyVersion) -> Result<(), &'static str> {
        let (key, revision) = (item.key(), item.mod_revision());
        let push = |history: &mut OldVersions| {
            if history.last().is_some_and(|last| last.mod_revision() >= revision) {
                return Err("the old versions are out of order");
            }
            history.push(item.clone());
            Ok(())
        };
        if let Some(live) = self.live.get_mut(key) {
            if live.item.mod_revision() <= revision {
                return Err("an old version of a key is newer than the current one");
            }
            return push(&mut live.history);
        }
        if let Some(pushed) = self.change_tombstoned(key, push) {
            return pushed;
        }
        if let Some(first) = TombstonedKey::pack(OldVersions::One(item)) {
            self.tombstoned.insert(first);
        }
        Ok(())
    }
}

/// Unfinished deletions.
impl KeyIndex {
    /// Records that these removed keys were deleted at `revision`. Their tombstones follow.
    pub fn defer_deletion(&mut self, revision: Revision, keys: Tree<LiveKey>) {
        self.pending.push(PendingDeletion { revision, keys });
    }

    pub fn is_finished(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns the next keys that need tombstones: `count` at most, and at least one.
    pub fn next_deleted(&mut self, count: usize) -> Option<DeletionBatch> {
        let PendingDeletion { revision, keys } = self.pending.first_mut()?;
        let part = keys.take_first(count.max(1));
        let (revision, is_last) = (*revision, keys.is_empty());
        if is_last {
            self.pending.remove(0);
        }
        Some(DeletionBatch { revision, keys: part, is_last })
    }

    /// True if any key between the first and the last of these exists or existed. It may be one of
    /// these keys that was put again.
    pub fn overlaps(&self, keys: &Tree<LiveKey>) -> bool {
        let (Some(first), Some(last)) = (keys.first(), keys.last()) else { return false };
        let range = (Bound::Included(first.key()), Bound::Included(last.key()));
        self.live.range(range).len() > 0
            || self.tombstoned.range(range).len() > 0
            || self.pending.iter().any(|it| it.keys.range(range).len() > 0)
    }

    /// Stores the tombstones of keys that have no other keys [among](KeyIndex::overlaps) them.
    pub fn add_tombstones(&mut self, tombstones: Tree<TombstonedKey>) {
        let Some(first) = tombstones.first() else { return };
        let tail = self.tombstoned.split_off(first.key());
        self.tombstoned.append(tombstones);
        self.tombstoned.append(tail);
    }

    /// Adds a tombstone to a key that may have been put again since; its earlier versions then go
    /// before the new ones. Returns false if the key was set again at the revision of its deletion,
    /// which is then dropped.
    pub fn merge_tombstone(&mut self, live: &LiveKey, deletion: KeyVersion) -> bool {
        let (key, revision) = (live.key(), deletion.mod_revision());
        let put_before = |later: &mut OldVersions, since: Revision| {
            let is_remembered = since > revision;
            let mut history = live.clone().with_tombstone(deletion.clone()).unpack();
            if !is_remembered {
                history.remove_tombstone(revision);
            }
            later.prepend(history);
            is_remembered
        };
        let deleted = self.pending.iter_mut().map(|it| &mut it.keys);
        let tree = deleted.chain([&mut self.live]).find(|keys| keys.contains(key));
        if let Some(live) = tree.and_then(|keys| keys.get_mut(key)) {
            let since = live.history.first().unwrap_or(&live.item).mod_revision();
            return put_before(&mut live.history, since);
        }
        let merge = |later: &mut OldVersions| {
            let since = later.first().map_or(revision, KeyVersion::mod_revision);
            put_before(later, since)
        };
        if self.tombstoned.contains(key) {
            return self.change_tombstoned(key, merge) == Some(true);
        }
        self.tombstoned.insert(live.clone().with_tombstone(deletion));
        true
    }
}

impl Keyed for LiveKey {
    fn key(&self) -> &[u8] {
        self.item.key()
    }
}

impl LiveKey {
    /// Returns what remains of a key that this deletion removed.
    pub fn with_tombstone(self, deletion: KeyVersion) -> TombstonedKey {
        let deleted_at = deletion.mod_revision();
        // No reader has seen a version that came and went within one transaction.
        let last = if self.item.mod_revision() < deleted_at { self.item } else { deletion };
        TombstonedKey { earlier: self.history, last, deleted_at }
    }
}

#[cfg(test)]
mod tests;
