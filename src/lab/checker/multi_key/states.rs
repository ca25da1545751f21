//! States of many cells, each represented by one number.
//!
//! The search compares and stores states, so they must be small, and equal states must be
//! identical. A state is a binary tree with the cells as its leaves. Each tree node is stored once
//! (*hash consing*) and identified by its index in a list. Two states are equal if the indexes of
//! their roots are. A change of one cell creates as many new nodes as the tree is deep.

use std::collections::BTreeMap;

use super::Cell;

/// Maximum number of tree nodes, at about 80 bytes each.
const MAX_NODES: usize = 10_000_000;

/// State of all cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct State(u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TrieNode {
    Leaf(Cell),
    Pair(u32, u32),
}

pub struct States {
    nodes: Vec<TrieNode>,
    indexes: BTreeMap<TrieNode, u32>,
    /// Depth of the trees.
    depth: u32,
    /// True if the maximum number of nodes was reached, so that states are missing.
    pub is_full: bool,
}

impl States {
    pub fn of(cells: usize) -> States {
        let depth = cells.next_power_of_two().trailing_zeros();
        States { nodes: Vec::new(), indexes: BTreeMap::new(), depth, is_full: false }
    }

    /// Returns the state in which all cells have this content.
    pub fn all(&mut self, cell: Cell) -> State {
        let mut node = self.intern(TrieNode::Leaf(cell));
        for _ in 0..self.depth {
            node = self.intern(TrieNode::Pair(node, node));
        }
        State(node)
    }

    pub fn get(&self, state: State, cell: usize) -> Cell {
        let mut node = state.0;
        for level in (0..self.depth).rev() {
            if let TrieNode::Pair(left, right) = self.nodes[node as usize] {
                node = if cell >> level & 1 == 0 { left } else { right };
            }
        }
        match self.nodes[node as usize] {
            TrieNode::Leaf(cell) => cell,
            TrieNode::Pair(..) => unreachable!("all leaves are equally deep"),
        }
    }

    pub fn set(&mut self, state: State, cell: usize, to: Cell) -> State {
        State(self.changed(state.0, self.depth, cell, to))
    }

    fn changed(&mut self, node: u32, depth: u32, cell: usize, to: Cell) -> u32 {
        let TrieNode::Pair(left, right) = self.nodes[node as usize] else {
            return self.intern(TrieNode::Leaf(to));
        };
        let pair = match cell >> (depth - 1) & 1 {
            0 => TrieNode::Pair(self.changed(left, depth - 1, cell, to), right),
            _ => TrieNode::Pair(left, self.changed(right, depth - 1, cell, to)),
        };
        self.intern(pair)
    }

    fn intern(&mut self, node: TrieNode) -> u32 {
        let next = self.nodes.len();
        if let Some(index) = self.indexes.get(&node) {
            return *index;
        }
        if next == MAX_NODES {
            self.is_full = true;
            // Any existing node will do, because callers check `is_full` before they rely on the
            // result.
            return match node {
                TrieNode::Leaf(_) => 0,
                TrieNode::Pair(left, _) => left,
            };
        }
        self.nodes.push(node);
        self.indexes.insert(node, next as u32);
        next as u32
    }
}
