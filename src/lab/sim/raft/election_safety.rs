//! Election Safety: at most one leader can be elected in a given term (figure 3; §5.2).
//!
//! Why it matters: two leaders of one term would assign the same (index, term) to different
//! entries. Everything else relies on that pair identifying one entry.
//!
//! The property holds because each server votes at most once per term, and any two majorities share
//! a server. The votes themselves are therefore checked too: a server that votes for two candidates
//! in one term violates the rule, even if only one of them wins.

use std::collections::BTreeMap;

use crate::properties::{PropertyResult, Rule};
use kvraft_types::{NodeId, Term};

/// At most one leader per term.
pub static RULE: Rule = Rule {
    name: "Election Safety",
    section: "paper, figure 3 and §5.2",
    says: "at most one leader can be elected in a given term",
};

/// At most one vote per server and term.
pub static ONE_VOTE: Rule = Rule {
    name: "one vote a term",
    section: "paper, figure 2 and §5.2",
    says: "each server votes for at most one candidate in a given term, crash or not",
};

/// Elected leaders and votes of each term.
#[derive(Debug, Default)]
pub struct ElectionSafety {
    leaders: BTreeMap<Term, NodeId>,
    votes: BTreeMap<(Term, NodeId), NodeId>,
}

impl ElectionSafety {
    /// Checks that a new leader is the only one of its term.
    pub fn leads(&mut self, id: NodeId, term: Term) -> PropertyResult {
        match *self.leaders.entry(term).or_insert(id) {
            first if first == id => Ok(()),
            first => RULE.violated(format!("nodes {first} and {id} both lead term {term}")),
        }
    }

    /// Checks that a node votes for only one candidate per term.
    pub fn votes(&mut self, id: NodeId, term: Term, candidate: NodeId) -> PropertyResult {
        match *self.votes.entry((term, id)).or_insert(candidate) {
            first if first == candidate => Ok(()),
            first => ONE_VOTE.violated(format!(
                "node {id} voted for node {first} in term {term}, and now for node {candidate}"
            )),
        }
    }
}
