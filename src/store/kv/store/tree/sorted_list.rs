//! Content of a [tree](super)'s node: a short list in key order, and an index to search it.
//!
//! # The problem
//! A search compares a key with several others on each level. If the list held only pointers, each
//! comparison would wait for memory. If it held copies of the keys, these would take more room than
//! everything else in the tree.
//!
//! # The rule
//! Neighbouring keys begin alike. The list stores their common prefix once, and the next four bytes
//! of each key as a number, its *head*. Keys with different heads are ordered like their heads. So
//! a search compares the prefix, then numbers, and reads only the keys whose head equals its own.
//!
//! ```text
//!   keys     user/0041/name   user/0057/mail   user/0057/name
//!   prefix   user/00
//!   heads    41/n             57/m             57/n
//! ```

use std::ops::Deref;

use super::{Keyed, MAX_FANOUT};
use crate::store::inline_key::InlineKey;

/// Number of slots by which a full list grows. Doubling would leave a third of all slots empty.
const GROWTH: usize = 4;

/// Up to [`MAX_FANOUT`] items: see the [module](self).
#[derive(Clone, Debug)]
pub(super) struct SortedList<T> {
    /// Bytes that all keys begin with. They may have more in common.
    prefix: InlineKey,
    heads: [u32; MAX_FANOUT],
    items: Vec<T>,
}

/// Returns the head of a key without its prefix. Zeros pad a short one, which keeps the order.
fn head(rest: &[u8]) -> u32 {
    match *rest {
        [a, b, c, d, ..] => u32::from_be_bytes([a, b, c, d]),
        [a, b, c] => u32::from_be_bytes([a, b, c, 0]),
        [a, b] => u32::from_be_bytes([a, b, 0, 0]),
        [a] => u32::from_be_bytes([a, 0, 0, 0]),
        [] => 0,
    }
}

fn common_prefix<'a>(one: &'a [u8], other: &[u8]) -> &'a [u8] {
    if other.starts_with(one) {
        return one;
    }
    &one[..one.iter().zip(other).take_while(|(a, b)| a == b).count()]
}

impl<T: Keyed> From<Vec<T>> for SortedList<T> {
    fn from(items: Vec<T>) -> SortedList<T> {
        assert!(items.len() <= MAX_FANOUT, "a node has room for all its items");
        let prefix = items.iter().map(T::key).reduce(common_prefix).unwrap_or_default();
        let mut heads = [0; MAX_FANOUT];
        for (slot, item) in heads.iter_mut().zip(&items) {
            *slot = head(&item.key()[prefix.len()..]);
        }
        SortedList { prefix: prefix.into(), heads, items }
    }
}

impl<T> Deref for SortedList<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.items
    }
}

impl<T: Keyed> SortedList<T> {
    /// Returns the index of a key, or else the one at which to insert it.
    pub fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.find_from(0, key)
    }

    /// Same as [`SortedList::find`], but ignores the items before `first`. They may be out of
    /// order.
    #[inline]
    pub fn find_from(&self, first: usize, key: &[u8]) -> Result<usize, usize> {
        let prefix = self.prefix.as_bytes();
        let Some(rest) = key.strip_prefix(prefix) else {
            return Err(if key < prefix { first } else { self.len() });
        };
        let wanted = head(rest);
        let heads = &self.heads[..self.len()];
        let start = first + heads[first..].partition_point(|it| *it < wanted);
        let ties = heads[start..].iter().take_while(|it| **it == wanted).count();
        match self.items[start..start + ties].binary_search_by(|item| item.key().cmp(key)) {
            Ok(at) => Ok(start + at),
            Err(at) => Err(start + at),
        }
    }

    /// Returns an item for a change that leaves its key as it is.
    pub fn item_mut(&mut self, at: usize) -> &mut T {
        &mut self.items[at]
    }

    /// Inserts an item. The list must not be full.
    pub fn insert(&mut self, at: usize, item: T) {
        let len = self.len();
        if len == self.items.capacity() {
            self.items.reserve_exact(GROWTH.min(MAX_FANOUT - len));
        }
        let head = item.key().strip_prefix(self.prefix.as_bytes()).map(head);
        self.items.insert(at, item);
        match head {
            Some(head) => {
                self.heads.copy_within(at..len, at + 1);
                self.heads[at] = head;
            }
            None => self.edit(|_| ()),
        }
    }

    pub fn remove(&mut self, at: usize) -> T {
        self.heads.copy_within(at + 1..self.items.len(), at);
        self.items.remove(at)
    }

    /// Changes the items in any way, and then builds the index anew.
    pub fn edit<R>(&mut self, change: impl FnOnce(&mut Vec<T>) -> R) -> R {
        let mut items = std::mem::take(&mut self.items);
        let result = change(&mut items);
        *self = items.into();
        result
    }

    pub fn into_vec(self) -> Vec<T> {
        self.items
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns keys with long common prefixes, equal heads, and zeros that look like padding.
    fn any_key() -> impl Strategy<Value = Vec<u8>> {
        let tail = prop::collection::vec(prop::sample::select(vec![0, 1, 255]), 0..7);
        (prop::sample::select(vec![0, 3, 50, 50, 50, 50, 50, 52]), tail)
            .prop_map(|(length, tail)| [vec![1; length], tail].concat())
    }

    proptest! {
        #[test]
        fn finds_what_a_binary_search_finds(
            steps in prop::collection::vec((any_key(), 0..8_u8), 0..80),
        ) {
            let mut list = SortedList::<InlineKey>::from(Vec::new());
            let mut model = Vec::<Vec<u8>>::new();
            for (key, kind) in steps {
                let found = model.binary_search(&key);
                prop_assert_eq!(list.find(&key), found);
                match found {
                    _ if kind == 0 => list.edit(|_| ()),
                    Ok(at) | Err(at) if kind <= 2 && at < model.len() => {
                        prop_assert_eq!(list.remove(at).as_bytes().to_vec(), model.remove(at));
                    }
                    Err(at) if model.len() < MAX_FANOUT => {
                        list.insert(at, key[..].into());
                        model.insert(at, key);
                    }
                    Ok(_) | Err(_) => {}
                }
                for (at, key) in model.iter().enumerate() {
                    prop_assert_eq!(list.find(key), Ok(at));
                }
            }
        }
    }
}
