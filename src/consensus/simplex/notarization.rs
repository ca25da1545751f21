//! Voting for a block.
//!
//! # Problem
//! A lying proposer can send different blocks to different nodes, or a block that leaves out
//! committed ones.
//!
//! # Rule
//! A node signs `Notarize` for the first valid proposal of its current view, and for no other. A
//! proposal is valid if its parent is notarized and every view between them is nullified. The node
//! first fetches any ancestors that it lacks, and writes the branch to its log. So a notarized
//! block and its ancestors have been on the disks of at least `f + 1` honest nodes.
//!
//! It votes even if it has already signed `Nullify` in this view, because the view may end either
//! way. Nothing else restricts the vote. In particular, there are no locks.
//!
//! # What can go wrong
//! - The skipped views are not proven (known bug `skip-unproven`):
//!   1. Block a is finalized in view 5.
//!   2. The liar proposes block b in view 6, on the parent of a. It cannot show a nullification of
//!      view 5, but the voters do not ask for one.
//!   3. A node that has not yet seen the finalization of a votes for b, and may commit it.
//! - A node stays loyal to the block that it last voted for (`locked-on-vote`):
//!   1. The liar proposes a to S1 and b to S2. Neither is notarized.
//!   2. S1 now accepts only descendants of a, and S2 only descendants of b. No block gets a quorum
//!      again.
//!
//! # Scripts
//! `two_proposals_convict_the_proposer`, `a_block_cannot_skip_a_finalized_view`;
//! `museum_skip_unproven`, `museum_locked_on_vote`.

use kvraft_types::known_bugs::ByzantineBug;

use crate::{Block, Kind, Simplex, Statement, Vote};

impl Simplex {
    /// Stores the first proposal of a view. Its certificates bring this node into that view.
    pub(crate) fn receive_proposal(&mut self, vote: Vote, block: Block) {
        block.justification().certificates().for_each(|certificate| self.learn(certificate));
        self.count(vote);
        let view = block.view();
        let is_notarized = self.certificates.notarized(view) == Some(block.hash());
        let is_first = !self.chain.blocks.contains_key(&view);
        let is_nearby = (self.oldest_nearby_view()..=self.view).contains(&view);
        let is_useful = view > self.chain.committed_view && is_nearby && (is_first || is_notarized);
        if is_useful && !self.has_disk_backlog() {
            self.chain.blocks.insert(view, block);
        }
    }

    pub(crate) fn vote_to_notarize(&mut self) {
        let view = self.view;
        if self.has_signed(view, Kind::Notarize) || self.believes_it_lags() {
            return;
        }
        let Some(branch) = self.branch(view).filter(|branch| !self.is_locked(branch)) else {
            return;
        };
        self.write_branch(&branch);
        self.sign(Statement::Notarize { view, block: self.chain.blocks[&view].hash() });
    }

    fn is_locked(&self, branch: &[Block]) -> bool {
        let Some((last, _)) = self.chain.written.back() else { return false };
        self.has_bug(ByzantineBug::LockedOnVote)
            && !branch.iter().any(|it| it == last || (last.view()..self.view).contains(&it.view()))
    }
}
