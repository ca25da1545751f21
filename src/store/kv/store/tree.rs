//! Entries in the order of their keys: persistent, and fast on whole ranges.
//!
//! # The problem
//! A request may count or delete a range of millions of keys. This must take no longer than a
//! request for a single key, so the map must not walk over the range.
//!
//! # The rule
//! The map is a B+ tree whose branches know the number of entries below each child. So the search
//! for a key also counts the keys before it. Cutting a tree at a key, or joining two trees, changes
//! only the nodes along one path. All of these take O(log n).
//!
//! Clones share their nodes, and a change copies the nodes that it touches: a clone costs O(1).
//! An entry knows its own key, so a leaf holds [no copy](sorted_list) of it.
//!
//! # The invariants
//! All leaves have the same depth. Each node except the root has at least [`MIN_FANOUT`] entries or
//! children. A child's `from` is greater than all keys of the child before it, and not greater than
//! any of its own. The `from` of the first child has no meaning: all keys below the second child's
//! `from` belong to the first child.

use std::cmp::Ordering;
use std::ops::Bound;
use std::slice;

use triomphe::Arc;

use super::inline_key::InlineKey;
use node::{
    Child, Inserted, Node, Place, child_index, insert, push_back, push_front, remove, split,
};

mod node;
mod sorted_list;

/// Maximum number of entries in a leaf, and of children in a branch.
const MAX_FANOUT: usize = 32;

/// Minimum number of the same. It is less than half of the maximum; otherwise keys that come and go
/// would split and merge the same nodes again and again.
const MIN_FANOUT: usize = MAX_FANOUT / 4;

/// Entry of a tree.
pub trait Keyed {
    /// Returns its key, which must not change while it is in a tree.
    fn key(&self) -> &[u8];
}

impl Keyed for InlineKey {
    fn key(&self) -> &[u8] {
        self.as_bytes()
    }
}

/// Persistent ordered map: see the [module](self).
#[derive(Clone, Debug)]
pub struct Tree<V> {
    root: Option<Arc<Node<V>>>,
    /// Number of branches above each leaf.
    height: usize,
    len: usize,
}

impl<V> Default for Tree<V> {
    fn default() -> Tree<V> {
        Tree { root: None, height: 0, len: 0 }
    }
}

/// Reads.
impl<V: Keyed> Tree<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.get(key).is_some()
    }

    pub fn get(&self, key: &[u8]) -> Option<&V> {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Branch(children) => node = &children[child_index(children, key)].node,
                Node::Leaf(entries) => return entries.get(entries.find(key).ok()?),
            }
        }
    }

    pub fn first(&self) -> Option<&V> {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Branch(children) => node = &children.first()?.node,
                Node::Leaf(entries) => return entries.first(),
            }
        }
    }

    pub fn last(&self) -> Option<&V> {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Branch(children) => node = &children.last()?.node,
                Node::Leaf(entries) => return entries.last(),
            }
        }
    }

    /// Returns the entry that has `before` entries before it.
    pub fn nth(&self, before: usize) -> Option<&V> {
        let mut iter = Iter { path: Vec::new(), leaf: [].iter(), left: 1 };
        if before < self.len {
            iter.seek(self.root.as_deref(), before);
        }
        iter.next()
    }

    /// Returns the number of keys less than `key`.
    fn rank(&self, key: &[u8]) -> usize {
        let Some(mut node) = self.root.as_deref() else { return 0 };
        let mut before = 0;
        loop {
            match node {
                Node::Branch(children) => {
                    let at = child_index(children, key);
                    before += children[..at].iter().map(|child| child.len).sum::<usize>();
                    node = &children[at].node;
                }
                Node::Leaf(entries) => {
                    return before + entries.find(key).unwrap_or_else(|next| next);
                }
            }
        }
    }

    /// Returns the entries of a range in order. Their number is known at once.
    pub fn range(&self, (from, to): (Bound<&[u8]>, Bound<&[u8]>)) -> Iter<'_, V> {
        let up_to = |key| self.rank(key) + usize::from(self.contains(key));
        let before = match from {
            Bound::Unbounded => 0,
            Bound::Included(key) => self.rank(key),
            Bound::Excluded(key) => up_to(key),
        };
        let end = match to {
            Bound::Unbounded => self.len,
            Bound::Included(key) => up_to(key),
            Bound::Excluded(key) => self.rank(key),
        };
        let mut iter = Iter { path: Vec::new(), leaf: [].iter(), left: 0 };
        if before < end {
            iter.left = end - before;
            iter.seek(self.root.as_deref(), before);
        }
        iter
    }

    pub fn iter(&self) -> Iter<'_, V> {
        self.range((Bound::Unbounded, Bound::Unbounded))
    }
}

/// Writes.
impl<V: Keyed + Clone> Tree<V> {
    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut V> {
        let mut node = Arc::make_mut(self.root.as_mut()?);
        loop {
            match node {
                Node::Branch(children) => {
                    let at = child_index(children, key);
                    node = Arc::make_mut(&mut children.item_mut(at).node);
                }
                Node::Leaf(entries) => {
                    let at = entries.find(key).ok()?;
                    return Some(entries.item_mut(at));
                }
            }
        }
    }

    /// Adds an entry. Returns the one that had its key.
    pub fn insert(&mut self, entry: V) -> Option<V> {
        self.insert_at(Place::Unknown, entry)
    }

    /// Adds a key that is greater than all others, without a search.
    pub fn push(&mut self, entry: V) {
        debug_assert!(
            self.last().is_none_or(|last| last.key() < entry.key()),
            "the keys are in order"
        );
        self.insert_at(Place::End, entry);
    }

    fn insert_at(&mut self, place: Place, entry: V) -> Option<V> {
        let Some(root) = &mut self.root else {
            *self = Tree::of_leaf(vec![entry]);
            return None;
        };
        match insert(Arc::make_mut(root), place, entry) {
            Inserted::Replaced(before) => return Some(before),
            Inserted::Added => self.len += 1,
            Inserted::Split(right) => {
                self.len += 1;
                self.grow(Some(right));
            }
        }
        None
    }

    /// Removes a key. Returns its entry.
    pub fn remove(&mut self, key: &[u8]) -> Option<V> {
        let removed = remove(Arc::make_mut(self.root.as_mut()?), key)?;
        self.len -= 1;
        self.shrink();
        Some(removed)
    }

    /// Removes and returns a range.
    pub fn take_range(&mut self, from: &[u8], to: Option<&[u8]>) -> Tree<V> {
        let mut taken = self.split_off(from);
        if let Some(to) = to {
            let rest = taken.split_off(to);
            self.append(rest);
        }
        taken
    }

    /// Removes and returns the first `count` entries, or all if there are fewer.
    pub fn take_first(&mut self, count: usize) -> Tree<V> {
        match self.nth(count).map(|entry| InlineKey::from(entry.key())) {
            Some(key) => {
                let rest = self.split_off(key.as_bytes());
                std::mem::replace(self, rest)
            }
            None => std::mem::take(self),
        }
    }

    /// Removes and returns the entries from `key` on.
    pub fn split_off(&mut self, key: &[u8]) -> Tree<V> {
        let Some(root) = self.root.take() else { return Tree::default() };
        let (left, right) = split(root, self.height, key);
        *self = left;
        right
    }

    /// Appends all entries of `right`, whose keys must be greater than all existing ones.
    pub fn append(&mut self, right: Tree<V>) {
        let Some(first) = right.first().map(V::key) else { return };
        debug_assert!(self.last().is_none_or(|last| last.key() < first), "the keys are in order");
        let from = InlineKey::from(first);
        let (len, taller) = (self.len + right.len, self.height.cmp(&right.height));
        if self.is_empty() {
            *self = right;
            return;
        }
        let (Some(left), Some(root)) = (&mut self.root, right.root) else { return };
        let other = Child { from, len: right.len, node: root };
        let rest = if taller == Ordering::Less {
            let Child { from, node, .. } = other;
            let node = std::mem::replace(left, node);
            let levels = right.height - self.height;
            self.height = right.height;
            push_front(Arc::make_mut(left), levels, (node, self.len), from)
        } else {
            push_back(Arc::make_mut(left), self.height - right.height, other)
        };
        self.len = len;
        self.grow(rest);
    }

    /// Adds a new root above the old one and the node that was split off it.
    fn grow(&mut self, right: Option<Child<V>>) {
        let Some(right) = right else { return };
        let Some(left) = self.root.take() else { return };
        let first = Child { from: right.from.clone(), len: self.len - right.len, node: left };
        self.root = Some(Arc::new(Node::Branch(vec![first, right].into())));
        self.height += 1;
    }

    /// Removes roots with a single child, and an empty root.
    fn shrink(&mut self) {
        while let Some(root) = &self.root {
            let next = match &**root {
                Node::Branch(children) if children.len() == 1 => Some(children[0].node.clone()),
                Node::Leaf(entries) if entries.is_empty() => None,
                Node::Branch(_) | Node::Leaf(_) => return,
            };
            self.height = self.height.saturating_sub(1);
            self.root = next;
        }
    }

    fn of_leaf(entries: Vec<V>) -> Tree<V> {
        let len = entries.len();
        let root = (len > 0).then(|| Arc::new(Node::Leaf(entries.into())));
        Tree { root, height: 0, len }
    }

    /// Builds a tree from the children of a branch at this height.
    fn of_children(children: Vec<Child<V>>, height: usize) -> Tree<V> {
        let len = children.iter().map(|child| child.len).sum();
        let root = (len > 0).then(|| Arc::new(Node::Branch(children.into())));
        let mut tree = Tree { root, height: if len > 0 { height } else { 0 }, len };
        tree.shrink();
        tree
    }
}

/// Builds a tree from entries in key order.
impl<V: Keyed + Clone> FromIterator<V> for Tree<V> {
    fn from_iter<I: IntoIterator<Item = V>>(entries: I) -> Tree<V> {
        let (mut entries, mut tree) = (entries.into_iter(), Tree::default());
        loop {
            let leaf: Vec<V> = entries.by_ref().take(MAX_FANOUT).collect();
            if leaf.is_empty() {
                return tree;
            }
            tree.append(Tree::of_leaf(leaf));
        }
    }
}

/// Iterator over entries in order.
#[derive(Clone, Debug)]
pub struct Iter<'a, V> {
    /// Nodes after the current leaf, the nearest last.
    path: Vec<slice::Iter<'a, Child<V>>>,
    leaf: slice::Iter<'a, V>,
    left: usize,
}

impl<'a, V> Iter<'a, V> {
    /// Moves to the entry that has `before` entries before it in the node.
    fn seek(&mut self, node: Option<&'a Node<V>>, mut before: usize) {
        let mut next = node;
        while let Some(node) = next {
            match node {
                Node::Leaf(entries) => {
                    self.leaf = entries[before..].iter();
                    return;
                }
                Node::Branch(children) => {
                    let mut rest = children.iter();
                    next = rest.find_map(|child| match before.checked_sub(child.len) {
                        Some(left) => {
                            before = left;
                            None
                        }
                        None => Some(&*child.node),
                    });
                    self.path.push(rest);
                }
            }
        }
    }
}

impl<'a, V> Iterator for Iter<'a, V> {
    type Item = &'a V;

    fn next(&mut self) -> Option<&'a V> {
        self.left = self.left.checked_sub(1)?;
        loop {
            if let Some(entry) = self.leaf.next() {
                return Some(entry);
            }
            match self.path.last_mut()?.next() {
                Some(child) => self.seek(Some(&child.node), 0),
                None => drop(self.path.pop()),
            }
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<V> ExactSizeIterator for Iter<'_, V> {}

#[cfg(test)]
mod tests;
