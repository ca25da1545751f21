//! Choice of a new cluster's first leader.
//!
//! Any node can win the first election. A test that stops a fixed node may therefore fail only in
//! the runs in which that node leads. `make stress` finds such tests: it sets `FIRST_LEADER` to
//! another node in each round.

use kvraft_types::NodeId;

/// Returns the node that `FIRST_LEADER` names. A number above `nodes` wraps around to node 1.
pub fn among(nodes: usize) -> Option<NodeId> {
    let text = std::env::var("FIRST_LEADER").ok().filter(|_| nodes > 1)?;
    let number = text.parse::<u64>().ok().filter(|number| *number > 0);
    let number = number.expect("FIRST_LEADER must be a number from 1");
    Some(NodeId((number - 1) % nodes as u64 + 1))
}
