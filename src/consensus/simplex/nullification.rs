//! Giving up on a view.
//!
//! # Problem
//! A proposer may be down, slow, or lying. The others must move on, although a block of its view
//! may be about to be finalized somewhere.
//!
//! # Rule
//! A node starts a timer when it enters a view. If the timer expires in that view, the node signs
//! `Nullify`. A node signs `Finalize` only after it has left the view, and only if it has not
//! signed `Nullify`. So no honest node signs both, and a nullified view is never finalized. This
//! replaces the view change of older protocols: no state is handed over.
//!
//! Timers affect only progress, never safety:
//!
//! - The timer runs only while a request is uncommitted or a notarized block is not finalized.
//! - The timeout is the shortest
//!   [`election_timeout`](kvraft_core_api::Config::election_timeout), the paper's 3Δ. It doubles
//!   with each view that ends without a finalization, five times, because the network may be slower
//!   than assumed.
//! - After that it doubles every 128 views. So views succeed on any network in the end, and the
//!   nullifications that a node must keep grow only with the logarithm of an outage.
//! - A large request adds a second for each MiB before these doublings. Otherwise no view would
//!   outlast the transfer of its block on a slow link.
//! - It is zero if the proposer has not voted since its previous turn, so a dead node costs one
//!   timeout, and not one per round. It is short for a [slow proposer](crate::slow_proposers).
//!
//! # Scripts
//! `a_silent_proposer_is_skipped`, `a_notarized_block_can_be_abandoned`.

use std::collections::BTreeMap;
use std::time::Duration;

use kvraft_types::{Instant, NodeId};
use serde::{Deserialize, Serialize};

use crate::requests::transfer_time;
use crate::{Kind, Simplex, Statement};

/// Number of failed views that each double the timeout.
const FAST_DOUBLINGS: u64 = 5;

/// Number of failed views for each further doubling.
const VIEWS_PER_DOUBLING: u64 = 128;

/// Limit of the doublings, which makes the timeout years long.
const MAX_DOUBLINGS: u64 = 31;

/// Timer of the current view.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Timer {
    /// Time at which the timer started; `None` while the group is idle.
    pub since: Option<Instant>,
    /// Number of views that this node has entered since its start.
    views: u64,
    /// Value of `views` at each node's last vote.
    heard: BTreeMap<NodeId, u64>,
}

impl Timer {
    pub fn enter_view(&mut self) {
        self.since = None;
        self.views += 1;
    }

    pub fn heard_from(&mut self, id: NodeId) {
        self.heard.insert(id, self.views);
    }

    fn views_without(&self, id: NodeId) -> u64 {
        self.views - self.heard.get(&id).copied().unwrap_or(0)
    }
}

impl Simplex {
    pub(crate) fn run_timer(&mut self, now: Instant) {
        let is_undecided = self.certificates.notarized_view() > self.certificates.finalized_view();
        let has_work = is_undecided || !self.pool.is_empty();
        self.timer.since = has_work.then(|| self.timer.since.unwrap_or(now));
        self.time_proposers(now);
        if self.nullify_deadline().is_some_and(|deadline| deadline <= now) {
            self.nullify();
        }
    }

    pub(crate) fn nullify(&mut self) {
        if self.recovery.is_none() && !self.has_signed(self.view, Kind::Nullify) {
            self.sign(Statement::Nullify { view: self.view });
        }
    }

    pub(crate) fn nullify_deadline(&self) -> Option<Instant> {
        let since = self.timer.since.filter(|_| !self.has_signed(self.view, Kind::Nullify))?;
        let proposer = self.proposer();
        let is_silent = proposer != self.id()
            && self.timer.views_without(proposer) >= self.voters.count() as u64;
        let timeout = self.suspect_timeout().unwrap_or_else(|| self.timeout());
        Some(if is_silent { since } else { since + timeout })
    }

    /// Returns the number of views that should have been finalized by now, up to the number of fast
    /// doublings. The previous view is not among them, because its votes are still in flight.
    pub(crate) fn failed_views(&self) -> u64 {
        self.unfinalized_views().min(FAST_DOUBLINGS)
    }

    fn unfinalized_views(&self) -> u64 {
        self.view.0.saturating_sub(self.certificates.finalized_view().0 + 2)
    }

    pub(crate) fn timeout(&self) -> Duration {
        let doublings = self.failed_views() + self.unfinalized_views() / VIEWS_PER_DOUBLING;
        let transfer = transfer_time(self.pool.largest_next());
        let base = self.config.election_timeout.start + transfer;
        base.saturating_mul(1 << doublings.min(MAX_DOUBLINGS))
    }
}
