//! **No stale read** (§8; dissertation §6.4): *a read sees every write that was acknowledged before
//! the read arrived.*
//!
//! Why it matters: it makes a group of replicas behave like a single server.
//!
//! Why it holds: a leader serves a read at its commit index only after the no-op of its term is
//! committed, and after a majority has confirmed its leadership since the read arrived.
//!
//! Every entry that some state machine had applied when the read arrived may have been
//! acknowledged. A read that is served *at* an index sees the state of that index or a later one.

use super::{Property, State};

pub const PROPERTY: Property = Property::of_states("No stale read", "§8", check);

fn check(state: &State<'_>) -> Option<String> {
    let (ticket, at, needed) = state.history.stale?;
    Some(format!(
        "read {ticket} was served as of entry {at}, but entry {needed} was applied before it came"
    ))
}
