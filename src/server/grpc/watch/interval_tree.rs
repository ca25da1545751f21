//! Map from key ranges to values, which finds all ranges that contain a key.
//!
//! It is a treap: a search tree by range, and a heap by random priorities, which keep it balanced
//! for any input. Each node stores the last end in its subtree, so a search visits only subtrees
//! that can contain a match. It takes O(log n) for each range that contains the key, however many
//! do not.
//!
//! Existing crates are unsuitable: `interavl` visits every range that begins before the key, `iset`
//! requires keys that are `Copy`, and others are not maintained.

use super::range::{KeyRange, UpperBound};

/// Map from key ranges to values. See the [module](self).
pub struct IntervalTree<V> {
    root: Tree<V>,
}

type Tree<V> = Option<Box<IntervalNode<V>>>;

struct IntervalNode<V> {
    range: KeyRange,
    value: V,
    priority: u64,
    /// Last end in this subtree.
    max_end: UpperBound,
    left: Tree<V>,
    right: Tree<V>,
}

impl<V> Default for IntervalTree<V> {
    fn default() -> IntervalTree<V> {
        IntervalTree { root: None }
    }
}

impl<V> IntervalTree<V> {
    pub fn get_mut(&mut self, range: &KeyRange) -> Option<&mut V> {
        let mut tree = &mut self.root;
        while let Some(node) = tree {
            tree = match range.cmp(&node.range) {
                std::cmp::Ordering::Less => &mut node.left,
                std::cmp::Ordering::Greater => &mut node.right,
                std::cmp::Ordering::Equal => return Some(&mut node.value),
            };
        }
        None
    }

    /// Inserts a value for a range that has none.
    pub fn insert(&mut self, range: &KeyRange, value: V) {
        let node = Box::new(IntervalNode {
            range: range.clone(),
            value,
            priority: rand::random(),
            max_end: range.end().clone(),
            left: None,
            right: None,
        });
        let (before, after) = split(self.root.take(), range);
        self.root = merge(merge(before, Some(node)), after);
    }

    pub fn remove(&mut self, range: &KeyRange) -> Option<V> {
        remove(&mut self.root, range)
    }

    /// Calls `found` with the value of every range that contains the key.
    pub fn find<'a>(&'a self, key: &[u8], mut found: impl FnMut(&'a V)) {
        find(&self.root, key, &mut found);
    }

    /// Calls `found` with every value.
    pub fn for_each<'a>(&'a self, mut found: impl FnMut(&'a V)) {
        let mut waiting = vec![&self.root];
        while let Some(tree) = waiting.pop() {
            if let Some(node) = tree {
                found(&node.value);
                waiting.extend([&node.left, &node.right]);
            }
        }
    }
}

impl<V> IntervalNode<V> {
    /// Computes the last end again after a change of the subtrees.
    fn refresh(&mut self) {
        let below = [&self.left, &self.right].into_iter().flatten().map(|node| &node.max_end);
        if let Some(last) = below.chain([self.range.end()]).max() {
            self.max_end = last.clone();
        }
    }
}

/// Splits a tree into the ranges before `at` and the rest.
fn split<V>(tree: Tree<V>, at: &KeyRange) -> (Tree<V>, Tree<V>) {
    let Some(mut node) = tree else { return (None, None) };
    if node.range < *at {
        let (before, after) = split(node.right.take(), at);
        node.right = before;
        node.refresh();
        (Some(node), after)
    } else {
        let (before, after) = split(node.left.take(), at);
        node.left = after;
        node.refresh();
        (before, Some(node))
    }
}

/// Merges two trees. All ranges of the first must come before those of the second.
fn merge<V>(before: Tree<V>, after: Tree<V>) -> Tree<V> {
    match (before, after) {
        (Some(mut before), Some(mut after)) => Some(if before.priority > after.priority {
            before.right = merge(before.right.take(), Some(after));
            before.refresh();
            before
        } else {
            after.left = merge(Some(before), after.left.take());
            after.refresh();
            after
        }),
        (before, after) => before.or(after),
    }
}

fn remove<V>(tree: &mut Tree<V>, range: &KeyRange) -> Option<V> {
    let node = tree.as_mut()?;
    let removed = match range.cmp(&node.range) {
        std::cmp::Ordering::Less => remove(&mut node.left, range),
        std::cmp::Ordering::Greater => remove(&mut node.right, range),
        std::cmp::Ordering::Equal => {
            let IntervalNode { value, left, right, .. } = *tree.take()?;
            *tree = merge(left, right);
            return Some(value);
        }
    };
    node.refresh();
    removed
}

fn find<'a, V>(tree: &'a Tree<V>, key: &[u8], found: &mut impl FnMut(&'a V)) {
    let Some(node) = tree else { return };
    if matches!(&node.max_end, UpperBound::Key(end) if end <= key) {
        return;
    }
    find(&node.left, key, found);
    if node.range.start() <= key {
        if node.range.contains(key) {
            found(&node.value);
        }
        find(&node.right, key, found);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn name(number: usize) -> Bytes {
        format!("{number:06}").into()
    }

    /// Returns the number of nodes that a search visits.
    fn visits<V>(tree: &Tree<V>, at: &UpperBound, key: &Bytes) -> usize {
        let Some(node) = tree else { return 0 };
        if node.max_end <= *at {
            return 1;
        }
        let right = node.range.start() <= key;
        1 + visits(&node.left, at, key) + if right { visits(&node.right, at, key) } else { 0 }
    }

    #[test]
    fn a_lookup_does_not_visit_every_range() {
        const RANGES: usize = 10_000;
        let mut intervals = IntervalTree::default();
        for number in 0..RANGES {
            let range = KeyRange::of(&name(2 * number), &name(2 * number + 2)).unwrap();
            intervals.insert(&range, number);
        }
        for number in (0..RANGES).step_by(97) {
            let key = name(2 * number + 1);
            let mut found = Vec::new();
            intervals.find(&key, |value| found.push(*value));
            assert_eq!(found, [number]);
            let visits = visits(&intervals.root, &UpperBound::Key(key.clone()), &key);
            assert!(visits < 200, "{visits} of {RANGES}");
        }
        for number in (0..RANGES).filter(|number| number % 10 != 0) {
            let range = KeyRange::of(&name(2 * number), &name(2 * number + 2)).unwrap();
            assert_eq!(intervals.remove(&range), Some(number));
            assert_eq!(intervals.remove(&range), None);
        }
        let mut left = 0;
        intervals.for_each(|_| left += 1);
        assert_eq!(left, RANGES / 10);
    }
}
