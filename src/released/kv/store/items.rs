//! Released iterator over the keys of a range.

use std::sync::Arc;

use kvraft_kv::store as current;

use super::{KeyVersion, Store};

/// Iterator over the keys of a range, at the current or a past revision.
pub struct Items<'a> {
    store: &'a Store,
    items: current::Items<'a>,
    /// Number of keys visited, whether or not they existed at the revision.
    pub visited: u64,
    /// Number of keys visited, without those that were only counted.
    pub walked: u64,
}

impl<'a> Items<'a> {
    pub(super) fn new(store: &'a Store, items: current::Items<'a>) -> Items<'a> {
        Items { store, items, visited: 0, walked: 0 }
    }

    /// Returns the number of items left; only known for current keys.
    pub fn left(&self) -> usize {
        self.items.left()
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = &'a Arc<KeyVersion>;

    fn next(&mut self) -> Option<&'a Arc<KeyVersion>> {
        let item = self.items.next();
        self.visited = self.items.visited;
        self.walked = self.items.walked;
        item.map(|item| self.store.lend(item))
    }
}
