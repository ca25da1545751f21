//! Keys that are attached to one lease.

use std::ops::Deref;
use std::sync::OnceLock;

use bytes::Bytes;
use imbl::OrdSet;

use super::inline_key::InlineKey;
use super::tree::Tree;

/// Ordered keys of a lease. Users of the library read them as an [`OrdSet`], which is built on
/// first use. The store reads only the tree, in which it finds a key by its position.
#[derive(Clone, Debug, Default)]
pub struct LeaseKeys {
    tree: Tree<InlineKey>,
    set: OnceLock<OrdSet<Bytes>>,
}

impl LeaseKeys {
    pub(super) fn tree(&self) -> &Tree<InlineKey> {
        &self.tree
    }

    /// Attaches a key.
    pub fn insert(&mut self, key: Bytes) {
        self.attach(&key);
    }

    pub(super) fn attach(&mut self, key: &[u8]) {
        self.set.take();
        self.tree.insert(InlineKey::from(key));
    }

    /// Detaches a key.
    pub fn remove(&mut self, key: &[u8]) {
        self.set.take();
        self.tree.remove(key);
    }
}

impl Deref for LeaseKeys {
    type Target = OrdSet<Bytes>;

    fn deref(&self) -> &OrdSet<Bytes> {
        self.set.get_or_init(|| {
            self.tree.iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect()
        })
    }
}

impl<'a> IntoIterator for &'a LeaseKeys {
    type Item = &'a Bytes;
    type IntoIter = <&'a OrdSet<Bytes> as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl IntoIterator for LeaseKeys {
    type Item = Bytes;
    type IntoIter = <OrdSet<Bytes> as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        OrdSet::clone(&self).into_iter()
    }
}

impl<K: Into<Bytes>> Extend<K> for LeaseKeys {
    fn extend<I: IntoIterator<Item = K>>(&mut self, keys: I) {
        keys.into_iter().for_each(|key| self.insert(key.into()));
    }
}

impl<K: Into<Bytes>> FromIterator<K> for LeaseKeys {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> LeaseKeys {
        let mut all = LeaseKeys::default();
        all.extend(keys);
        all
    }
}

impl PartialEq for LeaseKeys {
    fn eq(&self, other: &LeaseKeys) -> bool {
        **self == **other
    }
}

impl Eq for LeaseKeys {}

impl PartialEq<OrdSet<Bytes>> for LeaseKeys {
    fn eq(&self, other: &OrdSet<Bytes>) -> bool {
        **self == *other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_set_follows_every_change() {
        let mut keys = LeaseKeys::default();
        keys.insert("b".into());
        assert!(keys.contains(&Bytes::from("b")));
        keys.insert("a".into());
        assert_eq!(Vec::from_iter(&keys), ["a", "b"]);
        keys.remove(b"b");
        assert_eq!(Vec::from_iter(&keys), ["a"]);
    }
}
