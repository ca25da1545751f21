//! Linearizable reads.
//!
//! # Problem
//! A node cannot serve a read from its own state, because it may lag without knowing it. There is
//! no leader to ask, and any peer may lie. A block for each read would be safe, but it costs
//! signatures and disk writes on every node.
//!
//! # Rule
//! The node asks all voters, itself included, which view they are in. Its *first open view* is the
//! first one after its committed log for which it holds no nullification. It serves the read as
//! soon as a quorum has named that view or an earlier one. A later view is no refusal: the answer
//! counts once the node has committed or skipped everything before it.
//!
//! The question carries a nonce, which the answers repeat. All waiting reads share one such
//! *round*. A read that arrives during a round waits for the next one.
//!
//! The node repeats the question for the peers that have not answered. If a round lasts for 16
//! timeouts of a view, its nonce becomes a [request](crate::requests) too. A committed block with
//! that nonce also ends the round, because the block was proposed after the reads began. This
//! covers peers whose program is too old to answer. The next round then takes both ways from its
//! start. A shorter wait would make an idle group on slow links write for every read.
//!
//! # Why it is safe
//! Suppose that an honest node had committed a block when the read began. So a quorum had signed
//! `Finalize` for it or for a descendant, in some view `v`.
//!
//! 1. That quorum and the one that answers share an honest node.
//! 2. This node had left `v` before it signed, and its view was on its disk by then. It answers
//!    after the read began, so it names a view after `v`.
//! 3. The reader counts this answer only if it has committed `v` or holds a nullification of it. A
//!    finalized view has none.
//!
//! The answers are not signed, because nobody passes them on. The transport names their sender.
//!
//! # Why it is live
//! A liar that names a distant view, or none, only fails to count. The honest nodes are a quorum.
//!
//! The read shortcut of PBFT needs equal answers from a quorum. A lying leader defeats it by
//! withholding its blocks from `f` honest nodes, which then never answer like the others (Berger,
//! Reiser and Bessani, 2021). Here no two answers need to be equal, and a node
//! [fetches](crate::catch_up) the blocks that it was denied.
//!
//! # What can go wrong
//! - The reader and `f` peers are enough, because `f + 1` nodes convince a client (known bug
//!   `read-without-quorum`):
//!   1. S1 is partitioned. S2, S3 and the liar S4 commit x=1.
//!   2. S4 tells S1 that it is still in S1's view. S1 serves a read without x=1.
//! - A node reports what it has committed, and not what it has voted for:
//!   1. S2, S3 and S4 sign `Finalize` for x=1. Only S3 gets all three votes, and acknowledges it.
//!   2. S1 asks. S2 has committed nothing, and S4 says the same. S1 serves a read without x=1.
//! - A liar can predict a nonce:
//!   1. S1 is partitioned. The liar commits S1's next nonce at index 10.
//!   2. A client writes x=2 at index 11, and then reads x at S1.
//!   3. The liar sends S1 the blocks up to index 10. S1 finds its nonce, and answers x=1.
//!
//!   So a nonce is a digest of the core's seed, which must be secret and new at each start.
//!
//! # Scripts
//! `a_read_needs_no_block`, `a_read_waits_for_a_withheld_block`,
//! `a_read_sees_what_one_node_has_committed`, `a_read_goes_through_the_log`;
//! `museum_read_without_quorum`.

use std::collections::BTreeMap;

use kvraft_core_api::{Effect, Refusal};
use kvraft_types::known_bugs::ByzantineBug;
use kvraft_types::{Instant, NodeId, RequestId};
use serde::{Deserialize, Serialize};

use crate::{Block, Digest, Message, Simplex, View};

/// Number of shortest timeouts after which a round goes through the log too.
const FALLBACK_TIMEOUTS: u32 = 16;

/// Reads of local clients that are not served yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Reads {
    round: Option<Round>,
    /// Reads that wait for the next round.
    queued: Vec<RequestId>,
    /// Number of rounds since the start.
    rounds: u64,
    /// True if the last round ended without a quorum's answers.
    needed_log: bool,
    /// Own nonce that waits for a block. Its round may be over. There is at most one, so that a
    /// stalled log does not collect them.
    requested: Option<Digest>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Round {
    nonce: Digest,
    tickets: Vec<RequestId>,
    /// View that each voter has named.
    views: BTreeMap<NodeId, View>,
    asked_at: Instant,
    /// Time from which the nonce goes through the log too.
    fallback_at: Instant,
    /// True if a committed block contains the nonce.
    is_committed: bool,
}

impl Reads {
    pub fn count(&self) -> usize {
        self.queued.len() + self.round.as_ref().map_or(0, |round| round.tickets.len())
    }

    /// Returns the time at which the nonce of the round becomes a request.
    pub fn deadline(&self) -> Option<Instant> {
        self.round.as_ref().filter(|_| self.requested.is_none()).map(|round| round.fallback_at)
    }

    pub fn receive_view(&mut self, from: NodeId, nonce: Digest, view: View) {
        if let Some(round) = self.round.as_mut().filter(|round| round.nonce == nonce) {
            round.views.entry(from).or_insert(view);
        }
    }

    pub fn block_committed(&mut self, block: &Block) {
        let nonces = &block.header().reads;
        self.requested.take_if(|nonce| nonces.contains(nonce));
        if let Some(round) = &mut self.round {
            round.is_committed |= nonces.contains(&round.nonce);
        }
    }
}

impl Simplex {
    pub(crate) fn submit_read(&mut self, ticket: RequestId) {
        if self.reads.count() >= self.config.max_pending_reads {
            return self.effect(Effect::Refuse { ticket, why: Refusal::Busy });
        }
        self.reads.queued.push(ticket);
    }

    pub(crate) fn report_view(&mut self, to: NodeId, nonce: Digest) {
        if self.lost_votes.is_none() {
            self.send(to, Message::InView { nonce, view: self.view });
        }
    }

    pub(crate) fn serve_reads(&mut self, now: Instant) {
        self.end_round();
        if self.reads.round.is_none() && !self.reads.queued.is_empty() {
            self.begin_round(now);
            // A single voter is its own quorum.
            self.end_round();
        }
        if self.reads.deadline().is_some_and(|deadline| deadline <= now)
            && let Some(Round { nonce, .. }) = self.reads.round
        {
            self.reads.requested = Some(nonce);
            self.submit_nonce(now, nonce);
        }
    }

    /// Asks the silent peers again, because the question or the answer may have been lost.
    pub(crate) fn repeat_question(&mut self, now: Instant) {
        let timeout = self.config.election_timeout.start;
        let Some(round) = &mut self.reads.round else { return };
        if now < round.asked_at + timeout {
            return;
        }
        round.asked_at = now;
        let nonce = round.nonce;
        let silent = Vec::from_iter(self.voters.iter().filter(|id| !round.views.contains_key(id)));
        for peer in silent {
            self.send(peer, Message::WhichView { nonce });
        }
    }

    fn begin_round(&mut self, now: Instant) {
        self.reads.rounds += 1;
        let numbers = [self.config.seed, self.id().0, self.reads.rounds].map(u64::to_le_bytes);
        let nonce = Digest::of("nonce", [numbers.as_flattened()]);
        let fallback_delay = self.config.election_timeout.start * FALLBACK_TIMEOUTS;
        let fallback_at = if self.reads.needed_log { now } else { now + fallback_delay };
        self.reads.round = Some(Round {
            nonce,
            tickets: std::mem::take(&mut self.reads.queued),
            views: BTreeMap::from([(self.id(), self.view)]),
            asked_at: now,
            fallback_at,
            is_committed: false,
        });
        self.broadcast(&Message::WhichView { nonce });
    }

    /// Serves the reads of the round, if a quorum or a block has confirmed it.
    fn end_round(&mut self) {
        let has_quorum = self.reads.round.as_ref().is_some_and(|round| self.has_quorum(round));
        let Some(round) = self.reads.round.take_if(|round| has_quorum || round.is_committed) else {
            return;
        };
        self.reads.needed_log = !has_quorum;
        for ticket in round.tickets {
            self.effect(Effect::ServeRead { ticket, at: self.chain.committed_index });
        }
    }

    fn has_quorum(&self, round: &Round) -> bool {
        let open = self.first_open_view();
        // A node that has lost votes may have been in a later view than it knows.
        let is_reliable = |id: &NodeId| *id != self.id() || self.lost_votes.is_none();
        let counted = round.views.iter().filter(|(id, view)| **view <= open && is_reliable(id));
        if self.has_bug(ByzantineBug::ReadWithoutQuorum) {
            let peers = counted.filter(|(id, _)| **id != self.id());
            return peers.count() >= self.voters.count() - self.voters.quorum();
        }
        counted.count() >= self.voters.quorum()
    }

    /// Returns the first view that may have a finalized block which this node has not committed.
    fn first_open_view(&self) -> View {
        let mut view = self.chain.committed_view.next();
        while self.certificates.nullifications.contains_key(&view) {
            view = view.next();
        }
        view
    }
}
