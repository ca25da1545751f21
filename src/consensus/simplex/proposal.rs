//! Proposing a block.
//!
//! # Problem
//! A new Raft leader is sure to have every committed entry. A proposer here is simply the next in
//! turn. It may lag, and it may lie.
//!
//! # Rule
//! The proposer of view `v` builds on the newest notarized block that it holds, provided that it
//! has a nullification of every view between that block and `v`. It puts these certificates into
//! the block. If it lacks one, it [asks for it](crate::catch_up), and proposes nothing meanwhile.
//!
//! It proposes at once if a request is waiting that is not yet on that branch. It does not wait for
//! the parent's finalization, so a new block follows every two message delays. If all requests are
//! on the branch but the finalization does not come, it proposes an empty block after a heartbeat
//! interval. An idle group proposes nothing.
//!
//! # What can go wrong
//! On links that are slower than that interval, each empty block is proposed before its parent is
//! finalized, and then needs a finalization itself. So if the branch has no requests, a proposer
//! that has signed `Finalize` in the previous view just waits. Should the finalization never come,
//! the view is nullified, and the next proposer makes the empty block.
//!
//! Blocks can be notarized without ever being finalized:
//! 1. S3 is partitioned. The liar S4 signs `Notarize` for every block, but never `Finalize`.
//! 2. S1, S2 and S4 notarize blocks as fast as the network allows, and must keep them all.
//!
//! So a block that is more than [`MAX_LOADED_VIEWS`] after the last finalization must be empty, and
//! its proposer first waits for a quarter of the [timeout](crate::nullification), which keeps
//! growing. The number of blocks then grows only with the logarithm of the outage.
//!
//! # Scripts
//! `a_block_is_finalized_in_three_hops`, `an_idle_group_proposes_nothing`.

use std::collections::BTreeSet;

use kvraft_types::Instant;

use crate::block::{Header, Justification};
use crate::requests::Request;
use crate::{Block, Kind, Simplex, Statement, View};

/// Maximum size of the requests in a block. Honest proposers stop at
/// [`max_message_bytes`](kvraft_core_api::Config::max_message_bytes), unless one request is
/// larger.
pub const MAX_BLOCK_BYTES: usize = 4 << 20;

/// Number of views after a finalized one in which a block may carry requests.
pub const MAX_LOADED_VIEWS: u64 = 16;

pub(crate) fn may_carry_requests(view: View, finalized: View) -> bool {
    view.0 <= finalized.0 + MAX_LOADED_VIEWS
}

impl Simplex {
    /// Proposes a block if it is this node's turn and there is a reason to.
    pub(crate) fn propose(&mut self, now: Instant) {
        let Some((mut branch, deadline)) = self.turn_to_propose() else { return };
        let requests = self.choose_requests(&branch);
        if requests.is_empty() && deadline.is_none_or(|deadline| now < deadline) {
            return;
        }
        let block = self.build(&branch, requests);
        branch.push(block.clone());
        self.write_branch(&branch);
        self.sign(Statement::Propose { view: self.view, block: block.hash() });
        self.chain.blocks.insert(self.view, block);
    }

    /// Returns the time at which this node proposes even an empty block.
    pub(crate) fn proposal_deadline(&self) -> Option<Instant> {
        self.turn_to_propose().and_then(|(_, deadline)| deadline)
    }

    /// Returns the branch to extend and the deadline, if this node can and should propose.
    fn turn_to_propose(&self) -> Option<(Vec<Block>, Option<Instant>)> {
        let since = self.timer.since?;
        if self.proposer() != self.id() || self.has_signed(self.view, Kind::Propose) {
            return None;
        }
        let is_loaded = may_carry_requests(self.view, self.certificates.finalized_view());
        let delay = if is_loaded { self.config.heartbeat_interval } else { self.timeout() / 4 };
        let branch = self.parent_branch().ok()?;
        let can_wait = self.has_signed((self.view.0 - 1).into(), Kind::Finalize)
            && branch.iter().flat_map(Block::requests).next().is_none();
        Some((branch, (!can_wait).then_some(since + delay)))
    }

    /// Returns the branch that a proposal in the current view extends, or else the newest view that
    /// this node can neither build on nor skip.
    pub(crate) fn parent_branch(&self) -> Result<Vec<Block>, View> {
        let mut view = self.view;
        loop {
            view.0 -= 1;
            if let Some(branch) = self.notarized_branch(view) {
                return Ok(branch);
            }
            let is_settled = view <= self.certificates.finalized_view();
            if is_settled || !self.certificates.nullifications.contains_key(&view) {
                return Err(view);
            }
        }
    }

    fn choose_requests(&self, branch: &[Block]) -> Vec<Request> {
        if !may_carry_requests(self.view, self.certificates.finalized_view()) {
            return Vec::new();
        }
        let included: BTreeSet<_> =
            branch.iter().flat_map(Block::requests).map(|it| it.0).collect();
        // Views may have failed because their blocks were too large for the links.
        let limit = self.config.max_message_bytes.min(MAX_BLOCK_BYTES) >> self.failed_views();
        self.pool.choose(&included, limit)
    }

    fn build(&self, branch: &[Block], requests: Vec<Request>) -> Block {
        let committed = (self.chain.committed_view, self.chain.committed_index);
        let (parent, last) = branch.last().map_or(committed, |it| (it.view(), it.last_index()));
        let skipped = self.certificates.nullifications.range(parent.next()..self.view);
        let justification = Justification {
            parent: self.certificates.notarizations.get(&parent).cloned(),
            skipped: skipped.map(|(_, certificate)| certificate.clone()).collect(),
            finalized: self.certificates.newest_finalization().cloned(),
        };
        let (mut commands, mut reads) = (Vec::new(), Vec::new());
        for request in requests {
            match request {
                Request::Command(command) => commands.push(command),
                Request::Read(nonce) => reads.push(nonce),
            }
        }
        Block::new(Header { view: self.view, index: last.next(), justification, reads }, commands)
    }
}
