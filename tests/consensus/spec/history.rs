//! Events that the current states of the nodes do not show: leaders of earlier terms, committed
//! entries, and the start of waiting reads.
//!
//! The history is part of the explored state. So two worlds whose nodes are equal but whose
//! histories differ count as different: one of them might later violate a property that the other
//! does not.

use kvraft_consensus::{Entry, Role};
use kvraft_types::{LogIndex, NodeId, RequestId, Term};

use crate::spec::node::{NodeFacts, Outcome};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    /// First leader of each term.
    pub leaders: Vec<(Term, NodeId)>,
    /// First entry applied at each index, from 1 on, and the term in which that happened.
    pub decided: Vec<(Entry, Term)>,
    /// Waiting reads, and the last entry that had been applied when each arrived.
    pub reads: Vec<(RequestId, LogIndex)>,
    /// Stale read, if there was one: its request id, the index at which it was served, and the
    /// index that it needed.
    pub stale: Option<(RequestId, LogIndex, LogIndex)>,
}

impl History {
    /// Returns the history after a step of a node, with the node's new state and the outcome.
    pub fn after(&self, facts: &NodeFacts, outcome: &Outcome) -> History {
        let mut next = self.clone();
        if facts.role == Role::Leader && next.leader_of(facts.term).is_none() {
            next.leaders.push((facts.term, facts.id));
            next.leaders.sort_unstable();
        }
        let new = facts.machine.iter().skip(next.decided.len());
        next.decided.extend(new.map(|entry| (entry.clone(), facts.term)));
        for (request_id, at) in &outcome.served {
            let waiting = next.reads.iter().position(|read| read.0 == *request_id);
            let Some((_, needed)) = waiting.map(|index| next.reads.remove(index)) else { continue };
            if *at < needed {
                next.stale = Some((*request_id, *at, needed));
            }
        }
        next.reads.retain(|read| !outcome.refused.contains(&read.0));
        next
    }

    /// Returns the history with an additional waiting read.
    pub fn with_read(&self, request_id: RequestId) -> History {
        let mut next = self.clone();
        next.reads.push((request_id, LogIndex(self.decided.len() as u64)));
        next
    }

    pub fn leader_of(&self, term: Term) -> Option<NodeId> {
        self.leaders.iter().find(|led| led.0 == term).map(|led| led.1)
    }
}
