//! **Leader Append-Only** (figure 3; §5.3): *a leader never overwrites or deletes entries in its
//! log; it only appends new entries.*
//!
//! Why it matters: a leader counts the servers that have its entries. The counted entries must not
//! change.
//!
//! Why it holds: only followers remove entries, and the leader of a term follows no other server in
//! that term. This is a property of steps: while a node leads a term, its log only grows.
//! Compaction does not count as deletion, because the snapshot contains the entries.

use kvraft_consensus::Role;

use super::Property;
use crate::spec::node::NodeFacts;

pub const PROPERTY: Property = Property::of_steps("Leader Append-Only", "§5.3", check);

fn check(before: &NodeFacts, after: &NodeFacts) -> Option<String> {
    let leads = |node: &NodeFacts| node.role == Role::Leader;
    if !leads(before) || !leads(after) || before.term != after.term {
        return None;
    }
    let kept = before.log.entries.iter().filter(|entry| entry.index > after.log.start.0);
    kept.into_iter().find(|entry| after.log.get(entry.index) != Some(*entry)).map(|entry| {
        format!("node {} led term {} and changed its entry {}", after.id, after.term, entry.index)
    })
}
