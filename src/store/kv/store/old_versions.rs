//! Past versions of one key: all but its latest.

use imbl::Vector;
use triomphe::Arc;

use super::key_version::KeyVersion;
use kvraft_types::Revision;

/// Versions of one key in the order of their revisions, including deletions. A clone costs O(1).
///
/// Most keys have no past version or one, which needs no allocation of its own.
#[derive(Clone, Debug, Default)]
pub enum OldVersions {
    #[default]
    None,
    One(KeyVersion),
    /// Shared, because a write to a tree that has a copy clones all keys of a leaf.
    Many(Arc<Vector<KeyVersion>>),
}

impl OldVersions {
    /// Returns the versions from the oldest to the newest.
    pub fn iter(&self) -> impl Iterator<Item = &KeyVersion> {
        let (one, many) = match self {
            OldVersions::None => (None, None),
            OldVersions::One(item) => (Some(item), None),
            OldVersions::Many(items) => (None, Some(items.iter())),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    pub fn first(&self) -> Option<&KeyVersion> {
        match self {
            OldVersions::None => None,
            OldVersions::One(item) => Some(item),
            OldVersions::Many(items) => items.front(),
        }
    }

    pub fn last(&self) -> Option<&KeyVersion> {
        match self {
            OldVersions::None => None,
            OldVersions::One(item) => Some(item),
            OldVersions::Many(items) => items.last(),
        }
    }

    /// Returns the version that was the latest at `revision`; it may be a deletion.
    pub fn at(&self, revision: Revision) -> Option<&KeyVersion> {
        match self {
            OldVersions::None => None,
            OldVersions::One(item) => Some(item).filter(|item| item.mod_revision() <= revision),
            OldVersions::Many(items) => {
                let index = items.binary_search_by(|item| item.mod_revision().cmp(&revision));
                let next = index.map_or_else(|next| next, |index| index + 1);
                items.get(next.checked_sub(1)?)
            }
        }
    }

    /// Returns the version made at `revision` itself; it may be a deletion.
    pub fn exactly(&self, revision: Revision) -> Option<&KeyVersion> {
        self.at(revision).filter(|item| item.mod_revision() == revision)
    }

    /// Adds a version that is newer than all others.
    pub fn push(&mut self, item: KeyVersion) {
        match self {
            OldVersions::None => *self = OldVersions::One(item),
            OldVersions::One(first) => {
                *self = OldVersions::Many(Arc::new([first.clone(), item].into_iter().collect()));
            }
            OldVersions::Many(items) => Arc::make_mut(items).push_back(item),
        }
    }

    /// Removes the newest version.
    pub fn pop(&mut self) -> Option<KeyVersion> {
        let OldVersions::Many(items) = self else { return self.remove_first() };
        let last = Arc::make_mut(items).pop_back();
        self.shrink();
        last
    }

    /// Inserts versions that are older than all others.
    pub fn prepend(&mut self, older: OldVersions) {
        let newer = std::mem::replace(self, older);
        newer.iter().for_each(|item| self.push(item.clone()));
    }

    /// Removes the last version before `revision`, which was replaced there.
    pub fn remove_before(&mut self, revision: Revision) -> Option<KeyVersion> {
        // It is nearly always the oldest.
        if let OldVersions::Many(items) = self
            && let (Some(first), Some(second)) = (items.get(0), items.get(1))
            && first.mod_revision() < revision
            && second.mod_revision() >= revision
        {
            return self.remove_first();
        }
        let before = Revision(revision.0.checked_sub(1)?);
        let last = self.at(before)?.mod_revision();
        self.remove(last)
    }

    /// Removes the deletion made at `revision` itself, if there is one.
    pub fn remove_tombstone(&mut self, revision: Revision) -> Option<KeyVersion> {
        self.exactly(revision).filter(|item| item.is_tombstone())?;
        self.remove(revision)
    }

    fn remove(&mut self, revision: Revision) -> Option<KeyVersion> {
        match self {
            OldVersions::Many(items) => {
                let index = items.binary_search_by(|item| item.mod_revision().cmp(&revision));
                let removed = Arc::make_mut(items).remove(index.ok()?);
                self.shrink();
                Some(removed)
            }
            OldVersions::One(item) if item.mod_revision() == revision => self.remove_first(),
            OldVersions::One(_) | OldVersions::None => None,
        }
    }

    fn remove_first(&mut self) -> Option<KeyVersion> {
        match self {
            OldVersions::Many(items) => {
                let first = Arc::make_mut(items).pop_front();
                self.shrink();
                first
            }
            OldVersions::One(_) | OldVersions::None => match std::mem::take(self) {
                OldVersions::One(item) => Some(item),
                OldVersions::None | OldVersions::Many(_) => None,
            },
        }
    }

    /// Switches to the form without an allocation if only one version is left.
    fn shrink(&mut self) {
        if let OldVersions::Many(items) = self
            && items.len() == 1
        {
            *self = Arc::make_mut(items).pop_front().map_or(OldVersions::None, OldVersions::One);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Old versions behave like a plain list, however many there are.
        #[test]
        fn matches_a_vec(steps in prop::collection::vec((0..4_u8, 1..40_u64), 0..60)) {
            let mut past = OldVersions::default();
            let (mut list, mut newest) = (Vec::<(u64, bool)>::new(), 0);
            for (kind, number) in steps {
                match kind {
                    0 | 1 => {
                        newest += number % 3 + 1;
                        let tombstone = KeyVersion::tombstone(b"k", Revision(newest));
                        let is_tombstone = kind == 0;
                        past.push(match is_tombstone {
                            true => tombstone,
                            false => KeyVersion::new(crate::KeyValue {
                                version: 1,
                                ..tombstone.show(true)
                            }),
                        });
                        list.push((newest, is_tombstone));
                    }
                    2 => {
                        let index = list.iter().rposition(|(revision, _)| *revision < number);
                        let wanted = index.map(|index| list.remove(index).0);
                        let found = past.remove_before(Revision(number));
                        prop_assert_eq!(found.map(|item| item.mod_revision().0), wanted);
                    }
                    _ => {
                        let index = list.iter().position(|it| *it == (number, true));
                        let wanted = index.map(|index| list.remove(index).0);
                        let found = past.remove_tombstone(Revision(number));
                        prop_assert_eq!(found.map(|item| item.mod_revision().0), wanted);
                    }
                }
                let kept: Vec<_> = past.iter().map(|item| item.mod_revision().0).collect();
                let wanted: Vec<_> = list.iter().map(|(revision, _)| *revision).collect();
                prop_assert_eq!(&kept, &wanted);
                prop_assert_eq!(past.last().map(|it| it.mod_revision().0), wanted.last().copied());
                for revision in 0..=newest + 1 {
                    let at = past.at(Revision(revision)).map(|item| item.mod_revision().0);
                    let wanted = wanted.iter().rev().find(|it| **it <= revision).copied();
                    prop_assert_eq!(at, wanted);
                    let exactly = past.exactly(Revision(revision)).is_some();
                    prop_assert_eq!(exactly, wanted == Some(revision));
                }
            }
        }
    }
}
