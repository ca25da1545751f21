//! Comparison of the tree with a plain ordered map.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

use proptest::prelude::*;

use super::*;

type Model = BTreeMap<Vec<u8>, u32>;

type Entry = (InlineKey, u32);

impl Keyed for Entry {
    fn key(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

#[derive(Clone, Debug)]
enum Step {
    Insert(u16, u32),
    Change(u16, u32),
    Remove(u16),
    /// Cuts the tree at a key and joins the parts again.
    Cut(u16),
    TakeRange(u16, Option<u16>),
    TakeFirst(usize),
    /// Inserts many consecutive keys.
    Run(u16, u16),
}

fn step() -> impl Strategy<Value = Step> {
    let key = || 0..3000_u16;
    prop_oneof![
        8 => (key(), any::<u32>()).prop_map(|(key, value)| Step::Insert(key, value)),
        2 => (key(), any::<u32>()).prop_map(|(key, value)| Step::Change(key, value)),
        6 => key().prop_map(Step::Remove),
        2 => key().prop_map(Step::Cut),
        1 => (key(), prop::option::of(key())).prop_map(|(from, to)| Step::TakeRange(from, to)),
        1 => (0..200_usize).prop_map(Step::TakeFirst),
        4 => (key(), 1..600_u16).prop_map(|(from, count)| Step::Run(from, count)),
    ]
}

/// Returns a key. Some keys are too long to be stored inline.
fn key(number: u16) -> Vec<u8> {
    let tail = if number.is_multiple_of(7) { "-".repeat(40) } else { String::new() };
    format!("{number:05}{tail}").into_bytes()
}

fn inline(key: &[u8]) -> InlineKey {
    InlineKey::from(key)
}

fn tree_of(model: &Model) -> Tree<Entry> {
    model.iter().map(|(key, value)| (inline(key), *value)).collect()
}

/// Panics if an invariant does not hold.
fn check(tree: &Tree<Entry>) {
    let Some(root) = &tree.root else {
        assert_eq!((tree.len, tree.height), (0, 0));
        return;
    };
    assert_eq!(check_node(root, tree.height, true), tree.len);
}

fn check_node(node: &Node<Entry>, height: usize, is_root: bool) -> usize {
    assert!(node.size() >= if is_root { 1 } else { MIN_FANOUT });
    match node {
        Node::Leaf(entries) => {
            assert_eq!(height, 0);
            entries.len()
        }
        Node::Branch(children) => {
            assert!(children.len() > 1);
            let len = |child: &Child<Entry>| check_node(&child.node, height - 1, false);
            children.iter().for_each(|child| assert_eq!(len(child), child.len));
            children.iter().map(|child| child.len).sum()
        }
    }
}

fn compare(tree: &Tree<Entry>, model: &Model) {
    check(tree);
    assert_eq!(tree.len(), model.len());
    let all = tree.iter().map(|(key, value)| (key.as_bytes().to_vec(), *value));
    assert!(all.eq(model.iter().map(|(key, value)| (key.clone(), *value))));
    let name = |entry: Option<&(InlineKey, u32)>| entry.map(|(key, _)| key.as_bytes().to_vec());
    assert_eq!(name(tree.first()), model.keys().next().cloned());
    assert_eq!(name(tree.last()), model.keys().next_back().cloned());
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: kvraft_sweep::size(40, 200),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn matches_a_btree_map(
        steps in prop::collection::vec(step(), 1..80),
        asked in prop::collection::vec((0..3000_u16, 0..3000_u16, 0..3_u8, 0..3_u8), 10),
    ) {
        let (mut tree, mut model) = (Tree::default(), Model::new());
        let mut early = None;
        for (place, step) in steps.iter().enumerate() {
            match *step {
                Step::Insert(number, value) => {
                    let key = key(number);
                    let before = tree.insert((inline(&key), value)).map(|(_, value)| value);
                    prop_assert_eq!(before, model.insert(key, value));
                }
                Step::Change(number, value) => {
                    let key = key(number);
                    let one = tree.get_mut(&key).map(|(_, value)| value);
                    let other = model.get_mut(&key);
                    prop_assert_eq!(&one, &other);
                    one.into_iter().chain(other).for_each(|it| *it = value);
                }
                Step::Remove(number) => {
                    let key = key(number);
                    let removed = tree.remove(&key).map(|(_, value)| value);
                    prop_assert_eq!(removed, model.remove(&key));
                }
                Step::Cut(number) => {
                    let right = tree.split_off(&key(number));
                    let behind = model.split_off(&key(number));
                    compare(&right, &behind);
                    compare(&tree, &model);
                    tree.append(right);
                    model.extend(behind);
                }
                Step::TakeRange(from, to) => {
                    let (from, to) = (key(from), to.map(key));
                    let taken = tree.take_range(&from, to.as_deref());
                    let is_before = |key: &Vec<u8>| to.as_ref().is_none_or(|to| key < to);
                    let (within, rest) =
                        model.into_iter().partition(|(key, _)| *key >= from && is_before(key));
                    compare(&taken, &within);
                    model = rest;
                }
                Step::TakeFirst(count) => {
                    let taken = tree.take_first(count);
                    let rest = model.keys().nth(count).cloned();
                    let rest = rest.map(|key| model.split_off(&key)).unwrap_or_default();
                    compare(&taken, &std::mem::replace(&mut model, rest));
                }
                Step::Run(from, count) => (from..from + count).for_each(|number| {
                    tree.insert((inline(&key(number)), 0));
                    model.insert(key(number), 0);
                }),
            }
            compare(&tree, &model);
            if place == steps.len() / 2 {
                early = Some((tree.clone(), model.clone()));
            }
        }
        let (then, was) = early.unwrap();
        compare(&then, &was);
        compare(&tree_of(&model), &model);
        for (from, to, lower, upper) in asked {
            let (from, to) = (key(from.min(to)), key(from.max(to)));
            let bound = |kind, key| match kind {
                0 => Bound::Unbounded,
                1 => Bound::Included(key),
                _ => Bound::Excluded(key),
            };
            prop_assert_eq!(tree.get(&from).map(|(_, value)| value), model.get(&from));
            let range = (bound(lower, &from[..]), bound(upper, &to[..]));
            // The model panics for a range that ends before it begins.
            let is_within = |key: &Vec<u8>| RangeBounds::<[u8]>::contains(&range, &key[..]);
            let wanted: Vec<_> = model.iter().filter(|(key, _)| is_within(key)).collect();
            let found = tree.range(range);
            prop_assert_eq!(found.len(), wanted.len());
            let found = found.map(|(key, value)| (key.as_bytes(), value));
            prop_assert!(found.eq(wanted.into_iter().map(|(key, value)| (&key[..], value))));
        }
    }
}

/// Cutting a tree and joining two touches only one path, however large they are.
#[test]
fn a_split_tree_shares_most_nodes_with_the_original() {
    let model: Model = (0..60_000).map(|number| (key(number), 0)).collect();
    let mut tree = tree_of(&model);
    check(&tree);
    assert!(tree.height <= 5, "{}", tree.height);
    let whole = tree.clone();
    let taken = tree.take_range(&key(20_000), Some(&key(40_000)));
    assert_eq!((tree.len(), taken.len()), (40_000, 20_000));
    let leaves = |tree: &Tree<Entry>| {
        let places = tree.iter().map(|entry| std::ptr::from_ref(entry) as usize);
        places.collect::<std::collections::BTreeSet<_>>()
    };
    let (before, after) = (leaves(&whole), leaves(&tree));
    assert!(after.difference(&before).count() < 6 * MAX_FANOUT);
}
