//! **Log Matching** (figure 3; §5.3): *if two logs contain an entry with the same index and term,
//! then the logs are identical in all entries up through the given index.*
//!
//! Why it matters: by comparing the term of a single entry, a leader can verify that a follower's
//! log is identical to its own up to that entry.
//!
//! Why it holds: a leader creates at most one entry with a given index in its term, entries never
//! change their position, and a follower accepts entries only after the entry that precedes them in
//! the leader's log.
//!
//! Entries that a log has discarded are committed and covered by a snapshot. [State Machine
//! Safety](super::state_machine_safety) checks those.

use super::{Property, State};
use crate::raft::log::Log;

pub const PROPERTY: Property = Property::of_states("Log Matching", "§5.3", check);

fn check(state: &State<'_>) -> Option<String> {
    for (i, a) in state.nodes.iter().enumerate() {
        for b in &state.nodes[i + 1..] {
            if let Some(index) = mismatch(&a.log, &b.log) {
                return Some(format!(
                    "the logs of nodes {} and {} agree on a term after entry {index}, and differ \
                     there",
                    a.id, b.id
                ));
            }
        }
    }
    None
}

/// Returns an index at which the logs differ, although they share an entry there or later.
fn mismatch(a: &Log, b: &Log) -> Option<u64> {
    let mut agree = false;
    for entry in a.entries.iter().rev() {
        let Some(other) = b.get(entry.index) else { continue };
        agree |= other.term == entry.term;
        if agree && entry != other {
            return Some(entry.index.0);
        }
    }
    None
}
