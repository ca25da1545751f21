//! Committing a block.
//!
//! # Problem
//! A notarized block is not yet safe. Its view may be nullified as well, and the next proposer may
//! then skip it.
//!
//! # Rule
//! A node that sees a notarization signs `Finalize` for the block, unless it has signed `Nullify`
//! in that view. It first writes the block and its ancestors to its log. A quorum of `Finalize`
//! proves that the view can never be nullified, so every later block descends from this one. The
//! block and all its ancestors are then committed, including those that were never finalized
//! themselves.
//!
//! One view with an honest proposer is enough, whatever happened in the views around it.
//!
//! # What can go wrong
//! - A node signs `Finalize` after `Nullify` (known bug `finalize-after-nullify`):
//!   1. S1 and S2 time out in view 5. With the liar's vote, view 5 is nullified.
//!   2. Block a of view 5 is notarized too. S1, S3 and the liar finalize it, and S3 commits it.
//!   3. Block b of view 6 skips view 5. It is valid, and S2 commits it.
//! - A client is answered when its block is notarized (`commit-on-notarization`). The block is then
//!   skipped, and the acknowledged write is lost.
//! - A commit needs several successful views in a row, as in chained protocols
//!   (`consecutive-views-needed`). One silent node among four interrupts every such row.
//!
//! # Scripts
//! `a_block_is_finalized_in_three_hops`, `a_notarized_block_can_be_abandoned`;
//! `museum_finalize_after_nullify`, `museum_commit_on_notarization`.

use kvraft_types::known_bugs::ByzantineBug;

use crate::{Block, Kind, Simplex, Statement, View};

impl Simplex {
    pub(crate) fn vote_to_finalize(&mut self) {
        let first = self.certificates.finalized_view().next().max(self.oldest_nearby_view());
        let notarized = self.certificates.notarizations.range(first..).map(|(view, _)| *view);
        let views: Vec<View> = notarized.filter(|view| self.may_finalize(*view)).collect();
        for view in views {
            let Some(branch) = self.notarized_branch(view) else { continue };
            let Some(block) = branch.last() else { continue };
            // The header of the log's last block may be the only durable copy of some certificates,
            // so only a block that is at least as new replaces it.
            if self.chain.is_written(block) || self.chain.tip().0 <= view {
                self.write_branch(&branch);
                self.sign(Statement::Finalize { view, block: block.hash() });
            }
        }
    }

    fn may_finalize(&self, view: View) -> bool {
        let is_nullified = |view: u64| self.certificates.nullifications.contains_key(&view.into());
        let gave_up = self.has_signed(view, Kind::Nullify) || is_nullified(view.0);
        let is_interrupted = self.has_bug(ByzantineBug::ConsecutiveViewsNeeded)
            && (view.0.saturating_sub(3)..view.0).any(is_nullified);
        !self.has_signed(view, Kind::Finalize)
            && (!gave_up || self.has_bug(ByzantineBug::FinalizeAfterNullify))
            && !is_interrupted
    }

    /// Writes the newest finalized branch that is complete, and commits what is durable of it.
    pub(crate) fn commit_finalized(&mut self) {
        if let Some(branch) = self.finalized_branch() {
            self.write_branch(&branch);
            self.chain.decided = branch.last().map_or(self.chain.decided, Block::view);
        }
        let (decided, durable) = (self.chain.decided, self.durable);
        let is_ready =
            |(block, write): &mut (Block, _)| block.view() <= decided && *write <= durable;
        let before = self.chain.committed_view;
        while let Some((block, _)) = self.chain.written.pop_front_if(is_ready) {
            (self.chain.committed_view, self.chain.committed_index) =
                (block.view(), block.last_index());
            self.snapshots.block_committed(&block);
            self.reads.block_committed(&block);
            self.lost_votes.iter_mut().for_each(|lost| lost.block_committed(&block));
            self.answer_requests(&block);
            self.apply_block(&block);
        }
        if self.chain.committed_view != before {
            self.forget_settled();
            self.forward_unsent();
        }
    }

    fn finalized_branch(&self) -> Option<Vec<Block>> {
        let certificates = match self.has_bug(ByzantineBug::CommitOnNotarization) {
            true => &self.certificates.notarizations,
            false => &self.certificates.finalizations,
        };
        certificates.range(self.chain.decided.next()..).rev().find_map(|(view, certificate)| {
            let is_same = certificate.statement.block() == self.certificates.notarized(*view);
            is_same.then(|| self.notarized_branch(*view)).flatten()
        })
    }
}
