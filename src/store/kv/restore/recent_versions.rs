//! Restored versions in the order of their revisions.
//!
//! A snapshot lists versions by key, and then the changes that made them by revision. A search
//! among all keys for each change would miss the processor's caches at every level of the tree.

use std::collections::BTreeMap;

use crate::store::KeyVersion;
use kvraft_types::Revision;

/// Number of revisions that are sorted together. Sorting all at once would block the node.
const GROUP_REVISIONS: u64 = 1024;

type Group = Vec<(Revision, KeyVersion)>;

/// Versions that the changes of a snapshot may refer to.
#[derive(Clone, Debug, Default)]
pub struct RecentVersions {
    unsorted: BTreeMap<u64, Group>,
    /// Group of the last search, by revision and key.
    sorted: Group,
}

impl RecentVersions {
    pub fn add(&mut self, version: &KeyVersion) {
        let revision = version.mod_revision();
        let group = self.unsorted.entry(revision.0 / GROUP_REVISIONS).or_default();
        group.push((revision, version.clone()));
    }

    /// Returns the version that `key` got at `revision`. It may miss one if a later revision was
    /// searched before.
    pub fn find(&mut self, revision: Revision, key: &[u8]) -> Option<KeyVersion> {
        if let Some(group) = self.unsorted.remove(&(revision.0 / GROUP_REVISIONS)) {
            self.sorted = group;
            self.sorted.sort_unstable_by(|(a, one), (b, other)| {
                a.cmp(b).then_with(|| one.key().cmp(other.key()))
            });
        }
        let found = self.sorted.binary_search_by(|(at, version)| {
            at.cmp(&revision).then_with(|| version.key().cmp(key))
        });
        Some(self.sorted[found.ok()?].1.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_found_by_revision_and_key() {
        let changes = [(2, "b"), (2, "a"), (3, "a"), (GROUP_REVISIONS, "b"), (9_000, "a")];
        let versions = changes.map(|(at, key)| KeyVersion::tombstone(key.as_bytes(), Revision(at)));
        let mut recent = RecentVersions::default();
        versions.iter().rev().for_each(|version| recent.add(version));
        for version in &versions {
            let found = recent.find(version.mod_revision(), version.key()).unwrap();
            assert!(std::ptr::eq(found.key(), version.key()));
            assert!(recent.find(version.mod_revision(), b"c").is_none());
        }
    }
}
