//! **Election Safety** (figure 3; §5.2): *at most one leader can be elected in a given term.*
//!
//! Why it matters: entries at the same index are distinguished only by their terms. Two leaders of
//! one term could create different entries with the same index and term.
//!
//! Why it holds: a candidate needs votes from a majority, each server votes once in a term, and any
//! two majorities share a server. During a membership change, majorities of both sets are needed.
//!
//! Leaders that have stepped down count as well, so the property uses the history, which has the
//! first leader of each term.

use kvraft_consensus::Role;

use super::{Property, State};

pub const PROPERTY: Property = Property::of_states("Election Safety", "§5.2", check);

fn check(state: &State<'_>) -> Option<String> {
    let leaders = state.nodes.iter().filter(|node| node.role == Role::Leader);
    leaders.into_iter().find_map(|node| {
        let first = state.history.leader_of(node.term)?;
        (first != node.id)
            .then(|| format!("nodes {first} and {} both led term {}", node.id, node.term))
    })
}
