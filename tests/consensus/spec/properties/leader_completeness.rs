//! **Leader Completeness** (figure 3; §5.4): *if a log entry is committed in a given term, then
//! that entry will be present in the logs of the leaders for all higher-numbered terms.*
//!
//! Why it matters: log entries flow only from leaders to followers. An entry that a leader lacks
//! would be lost, although it was acknowledged to a client.
//!
//! Why it holds: a committed entry is on a majority of servers, a voter denies its vote to a
//! candidate whose log is less up-to-date than its own (§5.4.1), and a leader counts only entries
//! of its own term (§5.4.2, figure 8).
//!
//! An entry counts as *committed in a term* once a node in that term has applied it. A leader of an
//! older term, which does not know yet that it is deposed, may lack the entry.

use kvraft_consensus::Role;

use super::{Property, State};

pub const PROPERTY: Property = Property::of_states("Leader Completeness", "§5.4", check);

fn check(state: &State<'_>) -> Option<String> {
    let leaders = state.nodes.iter().filter(|node| node.role == Role::Leader);
    leaders.into_iter().find_map(|node| {
        let before = state.history.decided.iter().filter(|(_, term)| *term <= node.term);
        let gone = node.log.start.0;
        let missing = before
            .into_iter()
            .find(|(entry, _)| entry.index > gone && node.log.get(entry.index) != Some(entry));
        missing.map(|(entry, term)| {
            format!(
                "node {} leads term {} without entry {}/{}, which was committed in term {term}",
                node.id, node.term, entry.index, entry.term
            )
        })
    })
}
