//! **State Machine Safety** (figure 3; §5.4.3): *if a server has applied a log entry at a given
//! index to its state machine, no other server will ever apply a different log entry for the same
//! index.*
//!
//! Why it matters: this is the purpose of all other properties. State machines that apply the same
//! commands in the same order have the same state.
//!
//! Why it holds: applied entries are committed, and every later leader has them (Leader
//! Completeness). So does every follower that commits them, because its log is identical to the
//! leader's up to there (Log Matching).
//!
//! A state machine may also receive its state from a snapshot, which must be equal to the result of
//! the entries. In these tests the state *is* the list of applied entries, so every difference is
//! visible.

use super::{Property, State};

pub const PROPERTY: Property = Property::of_states("State Machine Safety", "§5.4.3", check);

fn check(state: &State<'_>) -> Option<String> {
    state.nodes.iter().find_map(|node| {
        let decided = state.history.decided.iter().map(|(entry, _)| entry);
        let (_, other) = node.machine.iter().zip(decided).find(|(ours, first)| ours != first)?;
        Some(format!("node {} applied another entry {} than the first", node.id, other.index))
    })
}
