//! Fetching the certificates and blocks that a node has missed.
//!
//! # Problem
//! Messages get lost, nodes restart, and a liar sends its block to only some nodes. A Raft leader
//! tracks what each follower lacks. Here no node has that job, and any peer may answer with lies or
//! not at all.
//!
//! # Rule
//! Each node asks for what it lacks, and believes only certificates:
//!
//! - With every heartbeat it reports its [`Progress`]. Its peers answer with newer certificates,
//!   including the one that opened their view.
//! - If it lacks a certified block or an ancestor, it asks one peer for the blocks after its
//!   committed log. It accepts a block only with its notarization and its parent. The headers
//!   contain finalizations, so it commits as it goes, and holds only a few blocks in memory.
//! - It turns to the next peer if one refuses or is late. It also does so after a fixed time,
//!   because a liar could answer just often enough to keep it behind.
//!
//! The node keeps voting meanwhile wherever it can.
//!
//! # What can go wrong
//! A node stops voting until it has reached the progress that a peer has announced (known bug
//! `announced-height-believed`). The liar announces view 1,000,000, and all honest nodes wait for
//! blocks that do not exist.
//!
//! # Scripts
//! `a_lagging_node_fetches_blocks`.

use std::collections::{BTreeMap, BTreeSet};

use kvraft_core_api::GroupCommit;
use kvraft_types::known_bugs::ByzantineBug;
use kvraft_types::{Instant, LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use crate::message::with_notarizations;
use crate::{Block, Certificate, Kind, Message, Simplex, View};

/// Maximum number of earlier views whose certificates answer one [`Progress`].
const VIEWS_PER_ANSWER: u64 = 32;

/// Number of heartbeat intervals after which a node turns to the next peer in any case.
const HEARTBEATS_PER_TURN: u32 = 20;

/// Limit of the doublings of the time that a peer has for its answer.
const MAX_DOUBLINGS: usize = 6;

/// Number of views by which a node may lag and still count as caught up.
const MAX_READY_LAG: u64 = 16;

/// Progress that a node claims. No vote depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Progress {
    pub view: View,
    /// Newest views for which it holds a notarization and a finalization.
    pub notarized: View,
    pub finalized: View,
    /// Newest view that it can neither build on nor skip.
    pub gap: Option<View>,
}

/// State of the search for blocks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct CatchUp {
    /// Number of times that the node has turned to the next peer, and the end of this peer's turn.
    turn: usize,
    turn_ends: Instant,
    /// Time until which the node waits for an answer.
    waiting_until: Option<Instant>,
    /// Number of peers that have refused since the last new block or deadline.
    refusals: usize,
    /// Number of requests in a row without an answer.
    timeouts: usize,
    /// Index after the last block that each peer has sent.
    next: BTreeMap<NodeId, LogIndex>,
    /// Time of each peer's last report, and the finalized view in it.
    reports: BTreeMap<NodeId, (Instant, View)>,
    /// Newest finalized view that a peer has claimed. Only a known bug sets it.
    announced: View,
}

impl CatchUp {
    pub fn deadline(&self) -> Option<Instant> {
        self.waiting_until
    }
}

impl Simplex {
    pub(crate) fn report_progress(&mut self) {
        self.broadcast(&Message::Progress(Progress {
            view: self.view,
            notarized: self.certificates.notarized_view(),
            finalized: self.certificates.finalized_view(),
            gap: self.parent_branch().err(),
        }));
    }

    /// Compares this node with the reports of its peers, for a health check. Returns `None` until
    /// it has heard from a quorum. The claims of `f` peers are ignored, because they may be lies.
    pub(crate) fn reported_commit(&self) -> Option<GroupCommit> {
        let (mut times, mut views): (Vec<_>, Vec<_>) =
            self.catch_up.reports.values().copied().unzip();
        times.sort_unstable();
        views.sort_unstable();
        let heard = *times.iter().nth_back(self.voters.quorum().checked_sub(2)?)?;
        let finalized = views.iter().nth_back(self.voters.count() - self.voters.quorum())?;
        Some(GroupCommit {
            index: self.chain.committed_index,
            is_of_this_term: finalized.0 <= self.chain.committed_view.0 + MAX_READY_LAG,
            heard: Some(heard),
        })
    }

    /// Sends a peer the certificates that it lacks.
    pub(crate) fn receive_progress(&mut self, now: Instant, from: NodeId, progress: Progress) {
        self.catch_up.reports.insert(from, (now, progress.finalized));
        if self.has_bug(ByzantineBug::AnnouncedHeightBelieved) {
            self.catch_up.announced = self.catch_up.announced.max(progress.finalized);
        }
        let certificates = &self.certificates;
        let (finalized, notarized) = (certificates.finalized_view(), certificates.notarized_view());
        let previous = View::from(self.view.0 - 1);
        let mut views = BTreeSet::new();
        views.extend((finalized > progress.finalized).then_some(finalized));
        if !self.has_bug(ByzantineBug::CertificatesKept) {
            views.extend((notarized > progress.notarized).then_some(notarized));
            views.extend((self.view > progress.view).then_some(previous));
        }
        if let Some(gap) = progress.gap {
            let first = gap.0.saturating_sub(VIEWS_PER_ANSWER).max(progress.finalized.0);
            views.extend((first..=gap.0).map(View::from));
        }
        let wanted = views.into_iter().flat_map(|view| certificates.of_view(view));
        for certificate in wanted.cloned().collect::<Vec<_>>() {
            self.send(from, Message::Certificate(certificate));
        }
    }

    pub(crate) fn believes_it_lags(&self) -> bool {
        self.catch_up.announced > self.certificates.finalized_view()
    }

    /// Returns the view of the block that this node needs most.
    fn missing_block(&self) -> Option<View> {
        let finalized = self.certificates.finalized_view();
        let proposal = self.chain.blocks.get(&self.view);
        let unvoted = proposal.filter(|_| !self.has_signed(self.view, Kind::Notarize));
        let parent = unvoted.map(|block| block.justification().parent_view());
        let gap = self.parent_branch().err();
        let gap = gap.filter(|view| self.certificates.notarized(*view).is_some());
        let candidates = [Some(finalized), parent, gap, Some(self.certificates.notarized_view())];
        let mut undecided = candidates.into_iter().flatten().filter(|it| *it > self.chain.decided);
        undecided.find(|view| self.notarized_branch(*view).is_none())
    }

    pub(crate) fn fetch_blocks(&mut self, now: Instant) {
        // Fetched blocks stay in memory until they are durable, so the disk sets the pace.
        let is_busy = self.chain.decided > self.chain.committed_view
            || self.has_disk_backlog()
            || self.is_receiving_snapshot();
        let (Some(view), false) = (self.missing_block(), is_busy) else {
            (self.catch_up.waiting_until, self.catch_up.refusals) = (None, 0);
            return;
        };
        match self.catch_up.waiting_until {
            Some(deadline) if now < deadline => return,
            Some(_) => {
                self.catch_up.next.remove(&self.asked_peer());
                self.catch_up.timeouts += 1;
                self.catch_up.refusals = 0;
                self.next_turn(now);
            }
            None if now >= self.catch_up.turn_ends => self.next_turn(now),
            None => {}
        }
        let (peer, first) = (self.asked_peer(), self.chain.committed_index.next());
        let from = self.catch_up.next.get(&peer).map_or(first, |next| first.max(*next));
        // One late peer may be down. If all are late, the network is slow.
        let doublings = (self.catch_up.timeouts / self.voters.count()).min(MAX_DOUBLINGS);
        let timeout = self.config.heartbeat_interval * (1 << doublings);
        self.catch_up.waiting_until = Some(now + timeout);
        self.send(peer, Message::Fetch { from, view });
    }

    fn asked_peer(&self) -> NodeId {
        let others = self.voters.iter().filter(|id| *id != self.id());
        let position = self.catch_up.turn % (self.voters.count() - 1).max(1);
        others.cycle().nth(position).unwrap_or(self.id())
    }

    fn next_turn(&mut self, now: Instant) {
        self.catch_up.turn += 1;
        self.catch_up.turn_ends = now + self.config.heartbeat_interval * HEARTBEATS_PER_TURN;
    }

    /// Turns to the next peer at once, unless all have refused. Then the deadline sets the pace.
    pub(crate) fn fetch_refused(&mut self, from: NodeId) {
        self.catch_up.next.remove(&from);
        if from == self.asked_peer() && self.catch_up.waiting_until.is_some() {
            self.catch_up.refusals += 1;
            self.catch_up.timeouts = 0;
            if self.catch_up.refusals < self.voters.count() - 1 {
                (self.catch_up.waiting_until, self.catch_up.turn_ends) = (None, Instant::default());
            }
        }
    }

    pub(crate) fn receive_blocks(
        &mut self,
        from: NodeId,
        blocks: &[Block],
        notarization: &Option<Certificate>,
    ) {
        let Some(last) = blocks.last() else { return self.fetch_refused(from) };
        let next = last.last_index().next();
        for (block, notarization) in with_notarizations(blocks, notarization) {
            block.justification().certificates().for_each(|certificate| self.learn(certificate));
            if block.view() > self.chain.decided {
                if !self.chain.has_parent(block, &self.certificates) {
                    return self.fetch_refused(from);
                }
                if self.chain.blocks.insert(block.view(), block.clone()).is_none() {
                    (self.catch_up.refusals, self.catch_up.timeouts) = (0, 0);
                }
            }
            notarization.iter().for_each(|certificate| self.learn(certificate));
        }
        self.catch_up.next.insert(from, next);
        if from == self.asked_peer() {
            self.catch_up.waiting_until = None;
        }
    }
}
