//! All keys in order: existing keys, each with its history, and the history of deleted keys.
//!
//! # Separate maps
//! A write finds a key and its history with one search, and updates both there. Deleted keys are
//! stored separately, so that reads of current keys do not walk over them. In a queue, where keys
//! come and go, far more keys may be deleted than exist. And a deleted range stays as it was until
//! its [deletion](super::deletion) is finished.

use std::iter::Peekable;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::inline_key::InlineKey;
use super::item::Item;
use super::past::Past;
use super::tree::{self, Tree};
use crate::kv::after;
use crate::types::Revision;

/// Ordered keys with their history: see the [module](self). A clone costs O(1).
///
/// All versions are behind pointers, so that copying a tree node does not copy the handles of its
/// values.
#[derive(Clone, Debug, Default)]
pub struct Keys {
    there: Tree<Standing>,
    /// Deleted keys; each has old versions.
    gone: Tree<Past>,
    /// Unfinished deletions, the earliest first. A key may have been put again since, and be in a
    /// later deletion, in `there` or in `gone` as well. Each place then holds a part of its
    /// history.
    deleted: Vec<Deleted>,
}

/// Key that exists.
#[derive(Clone, Debug)]
pub struct Standing {
    pub item: Arc<Item>,
    pub past: Past,
}

/// Keys that existed when a range was deleted.
#[derive(Clone, Debug)]
struct Deleted {
    revision: Revision,
    /// Never empty.
    keys: Tree<Standing>,
}

/// Key that exists or existed.
#[derive(Clone, Copy)]
pub struct Versions<'a> {
    pub key: &'a [u8],
    pub item: Option<&'a Arc<Item>>,
    pub past: &'a Past,
}

/// Range of positions in key order.
type Places = std::ops::Range<usize>;

/// Number of keys up to which removing them one by one is less work than cutting trees.
const FEW: usize = 16;

/// Range between two keys.
pub type Range<'k> = (Bound<&'k [u8]>, Bound<&'k [u8]>);

/// Existing keys, each with its history.
pub type StandingKeys<'a> = tree::Iter<'a, Standing>;

/// Result of setting a key.
pub struct Set {
    pub before: Option<Arc<Item>>,
    pub now: Arc<Item>,
    /// Deletion at the same revision, which the put has cancelled.
    pub undone: Option<Arc<Item>>,
}

/// Some keys of the first unfinished deletion.
pub struct Part {
    pub revision: Revision,
    pub keys: Tree<Standing>,
    /// True if these are its last keys.
    pub is_last: bool,
}

impl<'a> Versions<'a> {
    /// Returns the version at `revision`, if the key existed then and that is known.
    pub fn at(self, revision: Revision) -> Option<&'a Arc<Item>> {
        version_at(self.item, self.past, revision)
    }

    fn of_standing((key, it): &'a (InlineKey, Standing)) -> Versions<'a> {
        Versions { key: key.as_bytes(), item: Some(&it.item), past: &it.past }
    }

    fn of_gone((key, past): &'a (InlineKey, Past)) -> Versions<'a> {
        Versions { key: key.as_bytes(), item: None, past }
    }
}

fn version_at<'a>(
    item: Option<&'a Arc<Item>>,
    past: &'a Past,
    revision: Revision,
) -> Option<&'a Arc<Item>> {
    let there = item.filter(|item| item.kv.mod_revision <= revision);
    there.or_else(|| past.at(revision)).filter(|item| !item.is_tombstone())
}

fn next_key<'a, V>(keys: &mut Peekable<tree::Iter<'a, V>>) -> Option<&'a InlineKey> {
    let (key, _) = *keys.peek()?;
    Some(key)
}

impl Keys {
    /// Returns the number of existing keys.
    pub fn len(&self) -> usize {
        self.there.len()
    }

    pub fn get(&self, key: &[u8]) -> Option<&Arc<Item>> {
        self.there.get(key).map(|standing| &standing.item)
    }

    /// Returns the last existing key.
    pub fn last(&self) -> Option<&Bytes> {
        self.there.last().map(|(_, standing)| &standing.item.kv.key)
    }

    /// Returns the existing keys of a range.
    pub fn range(&self, range: Range<'_>) -> StandingKeys<'_> {
        self.there.range(range)
    }

    /// Returns the number of keys in a range, existing and deleted.
    pub fn count_all(&self, range: Range<'_>) -> usize {
        match self.is_finished() {
            true => self.there.range(range).len() + self.gone.range(range).len(),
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
        let deleted = self.deleted.iter().map(|it| (revision < it.revision, &it.keys));
        let lives = deleted.chain([(true, &self.there)]);
        let mut lives: Vec<_> =
            lives.map(|(is_known, keys)| (is_known, keys.range(range).peekable())).collect();
        let mut gone = self.gone.range(range).peekable();
        std::iter::from_fn(move || {
            let next = lives.iter_mut().filter_map(|(_, keys)| next_key(keys));
            let next = next.chain(next_key(&mut gone)).min()?;
            let mut found = None;
            for (is_known, keys) in &mut lives {
                let its = keys.next_if(|it| it.0 == *next).filter(|_| *is_known);
                found = found.or(its.map(Versions::of_standing));
            }
            let its = gone.next_if(|it| it.0 == *next);
            Some(found.or(its.map(Versions::of_gone)))
        })
    }

    /// Returns the version of one key at `revision`, if it existed then and that is known.
    pub fn at(&self, key: &[u8], revision: Revision) -> Option<&Arc<Item>> {
        let mut deleted = self.deleted.iter().filter(|it| revision < it.revision);
        let standing = deleted.find_map(|it| it.keys.get(key)).or_else(|| self.there.get(key));
        match standing {
            Some(Standing { item, past }) => version_at(Some(item), past, revision),
            None => version_at(None, self.gone.get(key)?, revision),
        }
    }

    /// Sets a key to the version that `make` builds from the current one. With `has_past`, the
    /// current version becomes an old version, unless it was made at the same revision: no reader
    /// can have seen a version that came and went within one transaction.
    pub fn set(
        &mut self,
        key: Bytes,
        has_past: bool,
        make: impl FnOnce(Bytes, Option<&Item>) -> Arc<Item>,
    ) -> Set {
        if let Some(Standing { item, past }) = self.there.get_mut(&key) {
            let now = make(key, Some(item));
            let before = std::mem::replace(item, now.clone());
            if has_past && before.kv.mod_revision < now.kv.mod_revision {
                past.push(before.clone());
            }
            return Set { before: Some(before), now, undone: None };
        }
        // A search costs less than preparing the tree for a change that does not happen.
        let was_there = self.gone.contains(&key);
        let past = if was_there { self.gone.remove(&key) } else { None };
        let mut past = past.map(|(_, past)| past).unwrap_or_default();
        let name = InlineKey::from(&key);
        let now = make(key, None);
        let undone = past.forget_deletion(now.kv.mod_revision);
        self.there.insert(name, Standing { item: now.clone(), past });
        Set { before: None, now, undone }
    }

    /// Removes a key together with its history.
    pub fn take(&mut self, key: &[u8]) -> Option<(InlineKey, Standing)> {
        self.there.remove(key)
    }

    /// Removes all these keys, which must exist. Where no other keys lie between them, this takes
    /// no longer for many than for one.
    pub fn take_all(&mut self, keys: &Tree<()>) -> Tree<Standing> {
        let mut taken = Tree::default();
        for run in self.runs(keys) {
            let ends = (keys.nth(run.start), keys.nth(run.end - 1));
            let (Some((first, ())), Some((last, ()))) = ends else { continue };
            taken.append(if run.len() > FEW {
                self.there.take_range(first.as_bytes(), Some(&after(last.as_bytes())))
            } else {
                let names = run.filter_map(|place| keys.nth(place));
                names.filter_map(|(key, ())| self.there.remove(key.as_bytes())).collect()
            });
        }
        taken
    }

    /// Splits existing keys into runs, each given by its positions. A run of more than [`FEW`] keys
    /// has no other key between its first and its last.
    fn runs(&self, keys: &Tree<()>) -> Vec<Places> {
        let all = 0..keys.len();
        let (mut runs, mut left) = (Vec::new(), Vec::from_iter([all]));
        while let Some(places) = left.pop() {
            let ends = (keys.nth(places.start), keys.nth(places.end.saturating_sub(1)));
            let (Some((first, ())), Some((last, ()))) = ends else { continue };
            let range = (Bound::Included(first.as_bytes()), Bound::Included(last.as_bytes()));
            if places.len() <= FEW || self.there.range(range).len() == places.len() {
                runs.push(places);
            } else {
                let middle = places.start + places.len() / 2;
                left.extend([middle..places.end, places.start..middle]);
            }
        }
        runs
    }

    /// Removes a range of keys; an empty end means no upper bound.
    pub fn take_range(&mut self, start: &[u8], end: &[u8]) -> Tree<Standing> {
        self.there.take_range(start, (!end.is_empty()).then_some(end))
    }

    /// Stores the history of a key that this deletion removed.
    pub fn bury(&mut self, (name, standing): (InlineKey, Standing), deletion: Arc<Item>) {
        self.gone.insert(name, standing.buried(deletion));
    }

    /// Drops the version that a change at `revision` replaced, and the deletion, if the change was
    /// one. No earlier change is left.
    pub fn forget(
        &mut self,
        key: &[u8],
        revision: Revision,
        is_deletion: bool,
    ) -> [Option<Arc<Item>>; 2] {
        let forget = |past: &mut Past| {
            let replaced = past.forget_before(revision);
            let deletion = if is_deletion { past.forget_deletion(revision) } else { None };
            [replaced, deletion]
        };
        if let Some(deleted) = self.deleted.iter_mut().find(|it| it.keys.contains(key)) {
            let standing = deleted.keys.get_mut(key);
            return standing.map_or([None, None], |standing| forget(&mut standing.past));
        }
        if let Some(standing) = self.there.get_mut(key) {
            return forget(&mut standing.past);
        }
        let Some(past) = self.gone.get_mut(key) else { return [None, None] };
        let forgotten = forget(past);
        if past.is_empty() {
            self.gone.remove(key);
        }
        forgotten
    }

    /// Returns every past version after this one, or all, by key and revision, each with its key.
    /// After the versions of each key comes `None`, even if there are none: it shows that the key
    /// was visited. All deletions must be finished.
    pub fn past_after(
        &self,
        after: Option<(Bytes, Revision)>,
    ) -> impl Iterator<Item = (&[u8], Option<&Arc<Item>>)> + '_ {
        let (key, revision) = after.unwrap_or_default();
        let rest = self.all((Bound::Included(&key), Bound::Unbounded), Revision(u64::MAX));
        rest.flatten()
            .flat_map(|Versions { key, past, .. }| {
                past.iter().map(Some).chain([None]).map(move |item| (key, item))
            })
            .skip_while(move |(of, item)| {
                *of == key && item.is_some_and(|item| item.kv.mod_revision <= revision)
            })
    }

    /// Restores a key. Keys must come in ascending order.
    pub fn restore(&mut self, item: Arc<Item>) {
        let key = InlineKey::from(&item.kv.key);
        self.there.insert(key, Standing { item, past: Past::default() });
    }

    /// Restores a past version of a key, which must be newer than those restored before.
    pub fn restore_past(&mut self, item: Arc<Item>) -> Result<(), &'static str> {
        let (key, revision) = (&item.kv.key, item.kv.mod_revision);
        let push = |past: &mut Past| {
            if past.last().is_some_and(|last| last.kv.mod_revision >= revision) {
                return Err("the old versions are out of order");
            }
            past.push(item.clone());
            Ok(())
        };
        if let Some(standing) = self.there.get_mut(key) {
            if standing.item.kv.mod_revision <= revision {
                return Err("an old version of a key is newer than the current one");
            }
            return push(&mut standing.past);
        }
        if let Some(past) = self.gone.get_mut(key) {
            return push(past);
        }
        self.gone.insert(key.into(), Past::One(item.clone()));
        Ok(())
    }
}

/// Unfinished deletions.
impl Keys {
    /// Records that these removed keys were deleted at `revision`. Their tombstones follow.
    pub fn put_off(&mut self, revision: Revision, keys: Tree<Standing>) {
        self.deleted.push(Deleted { revision, keys });
    }

    pub fn is_finished(&self) -> bool {
        self.deleted.is_empty()
    }

    /// Returns the next keys that need tombstones: `count` at most, and at least one.
    pub fn next_deleted(&mut self, count: usize) -> Option<Part> {
        let Deleted { revision, keys } = self.deleted.first_mut()?;
        let part = keys.take_first(count.max(1));
        let (revision, is_last) = (*revision, keys.is_empty());
        if is_last {
            self.deleted.remove(0);
        }
        Some(Part { revision, keys: part, is_last })
    }

    /// True if any key between the first and the last of these exists or existed. It may be one of
    /// these keys that was put again.
    pub fn is_any_among(&self, keys: &Tree<Standing>) -> bool {
        let (Some((first, _)), Some((last, _))) = (keys.first(), keys.last()) else { return false };
        let range = (Bound::Included(first.as_bytes()), Bound::Included(last.as_bytes()));
        self.there.range(range).len() > 0
            || self.gone.range(range).len() > 0
            || self.deleted.iter().any(|it| it.keys.range(range).len() > 0)
    }

    /// Stores the tombstones of keys that have no other keys [among](Keys::is_any_among) them.
    pub fn bury_all(&mut self, graves: Tree<Past>) {
        let Some((first, _)) = graves.first() else { return };
        let behind = self.gone.split_off(first.as_bytes());
        self.gone.append(graves);
        self.gone.append(behind);
    }

    /// Adds a tombstone to a key that may have been put again since; its earlier versions then go
    /// before the new ones. Returns false if the key was set again at the revision of its deletion,
    /// which is then dropped.
    pub fn bury_one(&mut self, name: &InlineKey, life: &Standing, deletion: Arc<Item>) -> bool {
        let (key, revision) = (name.as_bytes(), deletion.kv.mod_revision);
        let put_before = |later: &mut Past, since: Revision| {
            let is_remembered = since > revision;
            let mut past = life.clone().buried(deletion.clone());
            if !is_remembered {
                past.forget_deletion(revision);
            }
            later.prepend(past);
            is_remembered
        };
        let deleted = self.deleted.iter_mut().map(|it| &mut it.keys);
        let mut lives = deleted.chain([&mut self.there]);
        if let Some(life) = lives.find(|keys| keys.contains(key)).and_then(|it| it.get_mut(key)) {
            let since = life.past.first().unwrap_or(&life.item).kv.mod_revision;
            return put_before(&mut life.past, since);
        }
        if self.gone.contains(key)
            && let Some(later) = self.gone.get_mut(key)
        {
            let since = later.first().map_or(revision, |first| first.kv.mod_revision);
            return put_before(later, since);
        }
        self.gone.insert(name.clone(), life.clone().buried(deletion));
        true
    }
}

impl Standing {
    /// Returns the history of a key that this deletion removed.
    pub fn buried(self, deletion: Arc<Item>) -> Past {
        let Standing { item, mut past } = self;
        if item.kv.mod_revision < deletion.kv.mod_revision {
            past.push(item);
        }
        past.push(deletion);
        past
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::KeyValue;

    fn name(number: usize) -> Bytes {
        format!("{number:05}").into()
    }

    fn keys(count: usize) -> Keys {
        let mut keys = Keys::default();
        for number in 0..count {
            let make = |key, _: Option<&Item>| {
                let (value, lease) = Default::default();
                let [create_revision, mod_revision] = [Revision(2); 2];
                Item::new(KeyValue { key, value, create_revision, mod_revision, version: 1, lease })
            };
            keys.set(name(number), true, make);
        }
        keys
    }

    fn these(numbers: impl Iterator<Item = usize>) -> Tree<()> {
        numbers.map(|number| (InlineKey::from(&name(number)), ())).collect()
    }

    #[test]
    fn adjacent_keys_are_removed_in_runs() {
        let mut all = keys(10_000);
        let some = these((100..9_000).filter(|number| *number != 5_000));
        let runs = all.runs(&some);
        assert!(runs.len() < 20, "{runs:?}");
        assert_eq!(all.take_all(&some).len(), some.len());
        assert_eq!((all.len(), all.get(b"05000").is_some()), (1_101, true));
    }

    #[test]
    fn scattered_keys_are_removed() {
        let mut all = keys(1_000);
        let odd = these((0..1_000).filter(|number| number % 2 == 1));
        let taken = all.take_all(&odd);
        assert!(taken.iter().map(|(key, _)| key).eq(odd.iter().map(|(key, ())| key)));
        assert!(all.there.iter().all(|(key, _)| !odd.contains(key.as_bytes())));
        assert_eq!(all.len(), 500);
    }
}
