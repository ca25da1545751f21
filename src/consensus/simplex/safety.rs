//! A checker of the three rules of [safety](crate#why-it-is-safe), for simulations.
//!
//! It sees every vote of the honest nodes, and assumes that the liars have signed everything. So it
//! reports a certificate that *could* exist, even if no liar happened to complete it.

use std::collections::{BTreeMap, BTreeSet};

use kvraft_types::NodeId;

use crate::{Block, Digest, Evidence, Kind, Statement, View, Vote, Voters};

/// Way in which the honest nodes' votes are unsafe.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsafe {
    #[error("{0}")]
    Contradiction(Box<Evidence>),
    #[error("two blocks of view {0} can be notarized")]
    TwoBlocks(View),
    #[error("view {0} can be both finalized and nullified")]
    FinalizedAndNullified(View),
    #[error(
        "node {voter} votes for a block of view {view} that skips the finalized view {skipped}"
    )]
    SkipsFinalized { voter: NodeId, view: View, skipped: View },
}

/// All votes of the honest nodes in one run.
#[derive(Clone, Debug, Default)]
pub struct SafetyCheck {
    votes: BTreeMap<View, BTreeSet<Vote>>,
    /// Views that can be finalized.
    finalized: BTreeSet<View>,
    /// View of the parent of each block.
    parents: BTreeMap<Digest, View>,
}

impl SafetyCheck {
    /// Registers a block before any vote for it.
    pub fn add_block(&mut self, block: &Block) {
        self.parents.insert(block.hash(), block.justification().parent_view());
    }

    /// Checks the vote of an honest node, in a group of `voters` of which `liars` lie. With more
    /// liars than the group tolerates, only a contradiction is an error.
    pub fn add_vote(&mut self, vote: Vote, voters: &Voters, liars: usize) -> Result<(), Unsafe> {
        let view = vote.statement.view();
        let votes = self.votes.entry(view).or_default();
        if !votes.insert(vote) {
            return Ok(());
        }
        let own = votes.iter().copied().filter(|other| other.signer == vote.signer);
        if let Some((_, evidence)) = Evidence::among(own).pop_first() {
            return Err(Unsafe::Contradiction(Box::new(evidence)));
        }
        if liars > voters.tolerated() {
            return Ok(());
        }
        let support = |statement| votes.iter().filter(|it| it.statement == statement).count();
        let is_possible = |it: &Statement| support(*it) + liars >= voters.quorum();
        let possible: BTreeSet<_> =
            votes.iter().map(|it| it.statement).filter(is_possible).collect();
        let count = |kind| possible.iter().filter(|it| it.kind() == kind).count();
        if count(Kind::Notarize) > 1 {
            return Err(Unsafe::TwoBlocks(view));
        }
        if count(Kind::Finalize) > 0 {
            self.finalized.insert(view);
            if count(Kind::Nullify) > 0 {
                return Err(Unsafe::FinalizedAndNullified(view));
            }
        }
        let parent = vote.statement.block().and_then(|hash| self.parents.get(&hash));
        match parent.and_then(|parent| self.finalized.range(parent.next()..view).next()) {
            Some(&skipped) => Err(Unsafe::SkipsFinalized { voter: vote.signer, view, skipped }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Signature;

    /// Checks one statement of each node, in a group with one liar.
    fn check(statements: &[Statement], voters: u64) -> Result<(), Unsafe> {
        let (mut check, voters) =
            (SafetyCheck::default(), Voters::new(&(1..=voters).map(NodeId).collect()));
        statements.iter().zip(1..).try_for_each(|(&statement, id)| {
            let vote = Vote { statement, signer: NodeId(id), signature: Signature::default() };
            check.add_vote(vote, &voters, 1)
        })
    }

    #[test]
    fn conflicting_certificates_are_reported_as_soon_as_the_liar_could_complete_them() {
        let (view, a, b) = (5.into(), Digest([1; 32]), Digest([2; 32]));
        let [for_a, for_b] = [a, b].map(|block| Statement::Notarize { view, block });
        let (finalize, nullify) =
            (Statement::Finalize { view, block: a }, Statement::Nullify { view });
        assert_eq!(check(&[for_a, for_a, for_b], 4), Ok(()));
        assert_eq!(check(&[for_a, for_a, for_b, for_b], 4), Err(Unsafe::TwoBlocks(view)));
        assert_eq!(check(&[finalize, finalize, nullify], 4), Ok(()));
        let both = [finalize, finalize, nullify, nullify];
        assert_eq!(check(&both, 4), Err(Unsafe::FinalizedAndNullified(view)));
        assert_eq!(check(&both, 5), Ok(()));
    }
}
