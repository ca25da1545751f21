//! Proof that a node has lied.
//!
//! # Problem
//! The group works while a node lies, so nobody notices it. Its operator wants to know before a
//! second node lies too. And an accusation must convince people who trust none of the nodes.
//!
//! # Rule
//! An honest node never signs both statements of one of these pairs for the same view:
//!
//! - `Propose`, `Notarize` or `Finalize` for two different blocks.
//! - `Finalize` and `Nullify`.
//!
//! So two such votes of one signer are [`Evidence`], which needs only the public keys to check. A
//! node compares all votes of recent views, including those inside certificates. It keeps the first
//! proof against each liar in its hard state, and passes it on.
//!
//! If more than `f` nodes lie, honest nodes may finalize conflicting blocks. One of the three rules
//! of [safety](crate#why-it-is-safe) is then broken by two certificates, whose common signers are
//! at least `f + 1`. [`Evidence::among`] finds them in the certificates of the honest nodes.
//!
//! # What can go wrong
//! Two other pairs look like contradictions, but honest nodes sign them:
//!
//! - `Notarize` and `Nullify`: the node voted for a block, and then its timer expired.
//! - `Notarize` for a and `Finalize` for b: the proposer sent it a, but b was notarized.
//!
//! Silence, delay and forged signatures prove nothing to a third party, so they leave no evidence.
//!
//! # Scripts
//! `two_proposals_convict_the_proposer`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::Vacant;
use std::fmt;

use kvraft_types::NodeId;
use serde::{Deserialize, Serialize};

use crate::tally::Tally;
use crate::{Kind, Message, Simplex, Vote};

/// Two votes of one signer that no honest node signs together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Evidence {
    pub votes: [Vote; 2],
}

impl Evidence {
    /// Returns one proof against each node that contradicts itself in `votes`, which must be
    /// verified.
    pub fn among(votes: impl IntoIterator<Item = Vote>) -> BTreeMap<NodeId, Evidence> {
        let mut tally = Tally::default();
        votes.into_iter().filter_map(|vote| tally.add(vote)).map(|it| (it.culprit(), it)).collect()
    }

    /// Returns the accused node.
    pub fn culprit(&self) -> NodeId {
        self.votes[0].signer
    }

    /// Returns true if the statements contradict each other. The signatures are not checked.
    pub fn is_contradiction(&self) -> bool {
        let [a, b] = self.votes.map(|vote| vote.statement);
        let conflict = match (a.kind(), b.kind()) {
            (Kind::Finalize, Kind::Nullify) | (Kind::Nullify, Kind::Finalize) => true,
            (first, second) => first == second && a != b,
        };
        conflict && a.view() == b.view() && self.votes[0].signer == self.votes[1].signer
    }
}

impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b] = self.votes.map(|vote| vote.statement);
        write!(f, "node {} signed both {a} and {b}", self.culprit())
    }
}

impl Simplex {
    /// Stores the first proof against a node, and passes it on.
    pub(crate) fn convict(&mut self, evidence: Evidence) {
        if let Vacant(slot) = self.evidence.entry(evidence.culprit()) {
            slot.insert(evidence);
            self.draft();
            self.broadcast(&Message::Evidence(Box::new(evidence)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Digest, Signature, Statement};

    #[test]
    fn only_the_four_forbidden_pairs_are_evidence() {
        let (view, a, b) = (5.into(), Digest([1; 32]), Digest([2; 32]));
        let statements = [a, b].into_iter().flat_map(|block| {
            use Statement::{Finalize, Notarize, Propose};
            [Propose { view, block }, Notarize { view, block }, Finalize { view, block }]
        });
        let statements: Vec<_> = statements.chain([Statement::Nullify { view }]).collect();
        let vote = |signer, statement| Vote {
            statement,
            signer: NodeId(signer),
            signature: Signature::default(),
        };
        let mut found = Vec::new();
        for (at, first) in statements.iter().enumerate() {
            for second in &statements[at..] {
                assert!(Evidence::among([vote(1, *first), vote(2, *second)]).is_empty());
                let forward = Evidence::among([vote(1, *first), vote(1, *second)]);
                let backward = Evidence::among([vote(1, *second), vote(1, *first)]);
                assert_eq!(forward.len(), backward.len());
                found.extend(forward.values().map(|_| (first.kind(), second.kind())));
            }
        }
        use Kind::{Finalize, Notarize, Nullify, Propose};
        let twice = [(Propose, Propose), (Notarize, Notarize), (Finalize, Finalize)];
        assert_eq!(found, [&twice[..], &[(Finalize, Nullify); 2]].concat());
        let later = Statement::Nullify { view: 6.into() };
        assert!(!Evidence { votes: [vote(1, statements[2]), vote(1, later)] }.is_contradiction());
    }
}
