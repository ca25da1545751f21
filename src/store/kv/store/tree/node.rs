//! Nodes of a [tree](super), and the operations on a node and those below it.

use triomphe::Arc;

use super::sorted_list::SortedList;
use super::{Keyed, MAX_FANOUT, MIN_FANOUT, Tree};
use crate::store::inline_key::InlineKey;

#[derive(Clone, Debug)]
pub(super) enum Node<V> {
    Leaf(Leaf<V>),
    Branch(Branch<V>),
}

pub(super) type Leaf<V> = SortedList<V>;
pub(super) type Branch<V> = SortedList<Child<V>>;

#[derive(Clone, Debug)]
pub(super) struct Child<V> {
    pub(super) from: InlineKey,
    /// Number of entries in all leaves below.
    pub(super) len: usize,
    pub(super) node: Arc<Node<V>>,
}

/// Place of a new key, as far as the caller knows it.
#[derive(Clone, Copy)]
pub(super) enum Place {
    Unknown,
    End,
}

/// Result of an insertion into a node.
pub(super) enum Inserted<V> {
    Replaced(V),
    Added,
    /// The node was full; this is its new right neighbour.
    Split(Child<V>),
}

impl<V> Node<V> {
    /// Returns the number of entries or children.
    pub(super) fn size(&self) -> usize {
        match self {
            Node::Leaf(entries) => entries.len(),
            Node::Branch(children) => children.len(),
        }
    }
}

impl<V> Keyed for Child<V> {
    fn key(&self) -> &[u8] {
        self.from.as_bytes()
    }
}

impl<V: Keyed> Child<V> {
    /// Builds a child from entries; there must be at least one.
    pub(super) fn of_leaf(entries: Leaf<V>) -> Child<V> {
        let (from, len) = (entries[0].key().into(), entries.len());
        Child { from, len, node: Arc::new(Node::Leaf(entries)) }
    }

    /// Builds a child from children; there must be at least one, and the `from` of the first must
    /// be valid.
    pub(super) fn of_branch(children: Branch<V>) -> Child<V> {
        let from = children[0].from.clone();
        let len = children.iter().map(|child| child.len).sum();
        Child { from, len, node: Arc::new(Node::Branch(children)) }
    }
}

/// Returns the index of the child that holds a key, if any does.
pub(super) fn child_index<V>(children: &Branch<V>, key: &[u8]) -> usize {
    children.find_from(1, key).unwrap_or_else(|next| next - 1)
}

pub(super) fn insert<V: Keyed + Clone>(node: &mut Node<V>, place: Place, entry: V) -> Inserted<V> {
    match node {
        Node::Leaf(entries) => {
            let found = match place {
                Place::Unknown => entries.find(entry.key()),
                Place::End => Err(entries.len()),
            };
            match found {
                Ok(at) => Inserted::Replaced(std::mem::replace(entries.item_mut(at), entry)),
                Err(at) => match insert_or_split(entries, at, entry) {
                    None => Inserted::Added,
                    Some(right) => Inserted::Split(Child::of_leaf(right)),
                },
            }
        }
        Node::Branch(children) => {
            let at = match place {
                Place::Unknown => child_index(children, entry.key()),
                Place::End => children.len() - 1,
            };
            let child = children.item_mut(at);
            child.len += 1;
            match insert(Arc::make_mut(&mut child.node), place, entry) {
                Inserted::Added => Inserted::Added,
                Inserted::Split(right) => {
                    child.len -= right.len;
                    match insert_or_split(children, at + 1, right) {
                        None => Inserted::Added,
                        Some(right) => Inserted::Split(Child::of_branch(right)),
                    }
                }
                replaced @ Inserted::Replaced(_) => {
                    child.len -= 1;
                    replaced
                }
            }
        }
    }
}

/// Inserts an element into a list. If the list is full, splits it and returns its end, which is
/// never empty.
fn insert_or_split<T: Keyed>(list: &mut SortedList<T>, at: usize, one: T) -> Option<SortedList<T>> {
    if list.len() < MAX_FANOUT {
        list.insert(at, one);
        return None;
    }
    // Keys often arrive in order; this cut then leaves the left node nearly full.
    let cut = if at == MAX_FANOUT { MAX_FANOUT - MIN_FANOUT } else { MAX_FANOUT / 2 };
    let mut right = SortedList::from(list.edit(|items| {
        let right = items.split_off(cut);
        items.shrink_to_fit();
        right
    }));
    match at.checked_sub(cut).filter(|at| *at > 0) {
        Some(at) => right.insert(at, one),
        None => list.insert(at, one),
    }
    Some(right)
}

pub(super) fn remove<V: Keyed + Clone>(node: &mut Node<V>, key: &[u8]) -> Option<V> {
    match node {
        Node::Leaf(entries) => {
            let at = entries.find(key).ok()?;
            Some(entries.remove(at))
        }
        Node::Branch(children) => {
            let at = child_index(children, key);
            let child = children.item_mut(at);
            let removed = remove(Arc::make_mut(&mut child.node), key)?;
            child.len -= 1;
            if child.node.size() < MIN_FANOUT && children.len() > 1 {
                let left = at.saturating_sub(1);
                let right = children.remove(left + 1);
                if let Some(rest) = join(children.item_mut(left), right) {
                    children.insert(left + 1, rest);
                }
            }
            Some(removed)
        }
    }
}

/// Appends the content of `right` to `left`, at the same height. Returns what does not fit.
pub(super) fn join<V: Keyed + Clone>(left: &mut Child<V>, right: Child<V>) -> Option<Child<V>> {
    let all = left.len + right.len;
    let rest = merge(Arc::make_mut(&mut left.node), right);
    left.len = all - rest.as_ref().map_or(0, |rest| rest.len);
    rest
}

/// Appends the content of `right` to a node. If one node cannot hold everything, each gets half.
pub(super) fn merge<V: Keyed + Clone>(left: &mut Node<V>, right: Child<V>) -> Option<Child<V>> {
    match (left, Arc::unwrap_or_clone(right.node)) {
        (Node::Leaf(left), Node::Leaf(entries)) => {
            let mut entries = entries.into_vec();
            left.edit(|left| rebalance(left, &mut entries));
            (!entries.is_empty()).then(|| Child::of_leaf(entries.into()))
        }
        (Node::Branch(left), Node::Branch(children)) => {
            let mut children = children.into_vec();
            children[0].from = right.from;
            left.edit(|left| rebalance(left, &mut children));
            (!children.is_empty()).then(|| Child::of_branch(children.into()))
        }
        (Node::Leaf(_), Node::Branch(_)) | (Node::Branch(_), Node::Leaf(_)) => {
            unreachable!("all leaves are equally deep")
        }
    }
}

pub(super) fn rebalance<T>(left: &mut Vec<T>, right: &mut Vec<T>) {
    let all = left.len() + right.len();
    if all <= MAX_FANOUT {
        left.append(right);
    } else if left.len() < all / 2 {
        let missing = all / 2 - left.len();
        left.extend(right.drain(..missing));
    } else {
        right.splice(..0, left.drain(all / 2..));
    }
}

/// Appends `right` to a node that is `levels` above it. Returns what does not fit, at the height of
/// the node.
pub(super) fn push_back<V: Keyed + Clone>(
    node: &mut Node<V>,
    levels: usize,
    right: Child<V>,
) -> Option<Child<V>> {
    let Node::Branch(children) = node else { return merge(node, right) };
    if levels == 0 {
        return merge(node, right);
    }
    let at = children.len() - 1;
    let child = children.item_mut(at);
    let all = child.len + right.len;
    let rest = push_back(Arc::make_mut(&mut child.node), levels - 1, right);
    child.len = all - rest.as_ref().map_or(0, |rest| rest.len);
    insert_or_split(children, at + 1, rest?).map(Child::of_branch)
}

/// Prepends `left`, given as a node and its number of entries, to a node that is `levels` above it
/// and whose first key is `from`. Returns what does not fit, at the height of the node.
pub(super) fn push_front<V: Keyed + Clone>(
    node: &mut Node<V>,
    levels: usize,
    left: (Arc<Node<V>>, usize),
    from: InlineKey,
) -> Option<Child<V>> {
    match node {
        Node::Branch(children) if levels > 0 => {
            let child = children.item_mut(0);
            let all = child.len + left.1;
            let rest = push_front(Arc::make_mut(&mut child.node), levels - 1, left, from);
            child.len = all - rest.as_ref().map_or(0, |rest| rest.len);
            insert_or_split(children, 1, rest?).map(Child::of_branch)
        }
        Node::Branch(_) | Node::Leaf(_) => {
            let node_before = std::mem::replace(node, Arc::unwrap_or_clone(left.0));
            // `merge` counts the entries anew if this child remains.
            merge(node, Child { from, len: 0, node: Arc::new(node_before) })
        }
    }
}

/// Splits a node of this height into the entries before `key` and the rest.
pub(super) fn split<V: Keyed + Clone>(
    node: Arc<Node<V>>,
    height: usize,
    key: &[u8],
) -> (Tree<V>, Tree<V>) {
    match Arc::unwrap_or_clone(node) {
        Node::Leaf(entries) => {
            let at = entries.find(key).unwrap_or_else(|behind| behind);
            let mut entries = entries.into_vec();
            let right = entries.split_off(at);
            (Tree::of_leaf(entries), Tree::of_leaf(right))
        }
        Node::Branch(children) => {
            let at = child_index(&children, key);
            let mut children = children.into_vec();
            let behind = children.split_off(at + 1);
            let cut = children.pop().map(|child| split(child.node, height - 1, key));
            let (middle, mut right) = cut.unwrap_or_default();
            let mut left = Tree::of_children(children, height);
            left.append(middle);
            right.append(Tree::of_children(behind, height));
            (left, right)
        }
    }
}
