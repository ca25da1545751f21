//! The uncommitted blocks, and the branch of them that is in the log.
//!
//! A view can be both notarized and nullified. The next proposer may then build on its block or
//! skip it, so the uncommitted blocks form a tree. The log holds one branch: the one that this node
//! last voted for. To vote for another branch, the node truncates its log, as a Raft follower does.
//!
//! ```text
//!   committed ── 5 ── 6            view 6 is notarized and nullified
//!                 └─────── 7 ── 8  the log holds 5, 7 and 8
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kvraft_types::{LogIndex, WriteId};
use serde::{Deserialize, Serialize};

use crate::certificates::Certificates;
use crate::{Block, Simplex, View};

/// The end of the committed log, and the blocks after it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Chain {
    /// View and last index of the last committed block.
    pub committed_view: View,
    pub committed_index: LogIndex,
    /// Newest finalized view whose block is in the log. It is committed once it is durable.
    pub decided: View,
    /// Block of each later view: the notarized one if it is here, otherwise the first proposal.
    pub blocks: BTreeMap<View, Block>,
    /// Uncommitted blocks in the log, each with the write that contains it.
    pub written: VecDeque<(Block, WriteId)>,
}

impl Chain {
    pub fn starting_after(view: View, index: LogIndex) -> Chain {
        let (blocks, written) = Default::default();
        Chain { committed_view: view, committed_index: index, decided: view, blocks, written }
    }

    /// Returns the view and the last index of the last block in the log.
    pub fn tip(&self) -> (View, LogIndex) {
        let last = self.written.back().map(|(block, _)| (block.view(), block.last_index()));
        last.unwrap_or((self.committed_view, self.committed_index))
    }

    /// Returns the last index that is on disk once the write `durable` is.
    pub fn durable_index(&self, durable: WriteId) -> LogIndex {
        let last = self.written.iter().rfind(|(_, write)| *write <= durable);
        last.map_or(self.committed_index, |(block, _)| block.last_index())
    }

    pub fn is_written(&self, block: &Block) -> bool {
        self.written.iter().rev().any(|(written, _)| written == block)
    }

    /// Returns true if the parent of `block` is here, or is the last committed block.
    pub fn has_parent(&self, block: &Block, certificates: &Certificates) -> bool {
        let justification = block.justification();
        let view = justification.parent_view();
        let hash = justification.parent.as_ref().and_then(|it| it.statement.block());
        if view == self.committed_view {
            // A snapshot names only the view of its last block, which has only one notarized block.
            let is_same = certificates.notarized(view).is_none_or(|known| Some(known) == hash);
            return is_same && block.first_index() == self.committed_index.next();
        }
        self.blocks.get(&view).is_some_and(|parent| {
            Some(parent.hash()) == hash && block.first_index() == parent.last_index().next()
        })
    }

    /// Removes the blocks before the view `nearby`, except notarized ones that descend from the
    /// committed log.
    pub fn forget_loose_blocks(&mut self, nearby: View, certificates: &Certificates) {
        let mut linked = BTreeSet::from([self.committed_view]);
        for (view, block) in self.blocks.range(..nearby) {
            if linked.contains(&block.justification().parent_view())
                && certificates.notarized(*view) == Some(block.hash())
            {
                linked.insert(*view);
            }
        }
        let committed = self.committed_view;
        self.blocks
            .retain(|view, _| *view > committed && (*view >= nearby || linked.contains(view)));
    }
}

impl Simplex {
    /// Returns the blocks from the committed log to the block of `view`, oldest first; `None` if
    /// one is missing, or if they omit a finalized block that is in the log.
    pub(crate) fn branch(&self, mut view: View) -> Option<Vec<Block>> {
        let mut branch = Vec::new();
        while view != self.chain.committed_view {
            let block = self.chain.blocks.get(&view)?;
            if !self.chain.has_parent(block, &self.certificates) {
                return None;
            }
            branch.push(block.clone());
            view = block.justification().parent_view();
        }
        branch.reverse();
        // Only more than `f` liars can justify a branch that omits a finalized block.
        let mut decided =
            self.chain.written.iter().take_while(|it| it.0.view() <= self.chain.decided);
        let mut blocks = branch.iter();
        decided.all(|(block, _)| blocks.next() == Some(block)).then_some(branch)
    }

    /// Same as [`Simplex::branch`], if the block of `view` is notarized or the genesis.
    pub(crate) fn notarized_branch(&self, view: View) -> Option<Vec<Block>> {
        let notarized = self.certificates.notarized(view);
        let is_proven = match self.chain.blocks.get(&view) {
            Some(block) => notarized == Some(block.hash()),
            None => notarized.is_some() || view == crate::GENESIS,
        };
        is_proven.then(|| self.branch(view)).flatten()
    }

    /// Makes the log contain `branch`, and removes the blocks that conflict with it.
    pub(crate) fn write_branch(&mut self, branch: &[Block]) {
        let written = &self.chain.written;
        let common = written.iter().zip(branch).take_while(|((a, _), b)| a == *b).count();
        let Some(first) = branch.get(common) else { return };
        if common < written.len() {
            self.chain.written.truncate(common);
            self.truncate_from(first.first_index());
        }
        for block in &branch[common..] {
            let draft = self.draft();
            draft.entries.extend(block.entries());
            let write = draft.seq;
            self.chain.written.push_back((block.clone(), write));
        }
    }

    fn truncate_from(&mut self, index: LogIndex) {
        let draft = self.draft();
        let is_on_disk = draft.entries.first().is_none_or(|first| index < first.index);
        draft.entries.retain(|entry| entry.index < index);
        if is_on_disk {
            draft.truncate_from = Some(index);
        }
    }
}
