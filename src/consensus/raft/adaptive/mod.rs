//! Adaptation to slow links, disks and servers. **A first reading can skip this directory.**
//!
//! The paper assumes that a round trip is much shorter than an election timeout, and that any
//! server is as good a leader as another. Two chapters remove these assumptions:
//!
//! - [`timeouts`]: timeouts that follow the network and the disks (§5.6).
//! - [`handover`]: a slow leader makes way for a faster server.
//!
//! Both are off until the driver calls [`adapt_timeouts`](crate::Consensus::adapt_timeouts). They
//! only change *when* a server acts, so safety does not depend on them. [`Adaptive`] cannot read
//! Raft's state: `raft/measuring.rs` passes observations in, and carries [decisions](Decision) out.

pub mod handover;
mod meter;
mod peer;
pub mod report;
#[cfg(test)]
mod tests;
pub mod timeouts;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Config, Configuration};
use handover::HandoverRule;
use kvraft_types::{Instant, NodeId, Term};
use meter::Meter;
use report::Report;
use timeouts::AdaptiveTimeouts;

/// Greatest length of a period of measurement, in heartbeat intervals.
const PERIOD_HEARTBEATS: u32 = 10;

/// Number of periods for which a report, a lost ping or a slow period counts.
const RECENT_PERIODS: u32 = 3;

/// Number of periods that no single pause explains.
const STEADY_PERIODS: u32 = 5;

/// Number of periods that no jitter explains.
const LONG_PERIODS: u32 = 12;

/// Facts about a server at one moment.
pub(super) struct View<'a> {
    pub now: Instant,
    pub id: NodeId,
    pub group: &'a Configuration,
    pub term: Term,
    pub leader: Option<NodeId>,
    /// Time of its election, if this server is the leader.
    pub leads_since: Option<Instant>,
    pub is_transferring: bool,
    pub may_campaign: bool,
    /// Longest election timeout of the group.
    pub election_timeout: Duration,
}

impl View<'_> {
    fn is_electing(&self) -> bool {
        self.leader.is_none() && self.may_campaign
    }

    /// Returns the servers that this one waits for, or would wait for as the leader.
    fn awaited_peers(&self) -> BTreeSet<NodeId> {
        let mut peers = self.group.members();
        let is_member = peers.remove(&self.id);
        if self.leads_since.is_none() && !self.is_electing() {
            let is_awaited = |id: &NodeId| self.may_campaign && !self.group.learners.contains(id);
            peers.retain(|id| is_awaited(id) || (is_member && Some(*id) == self.leader));
        }
        peers
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Ping(NodeId),
    Report(NodeId, Report),
    /// Transfer the leadership, and give the entries under way the time `drain` to arrive.
    HandOver {
        to: NodeId,
        drain: Duration,
    },
}

/// All that a server has measured and concluded.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Adaptive {
    pub is_enabled: bool,
    pub meter: Meter,
    pub timeouts: AdaptiveTimeouts,
    pub handover: HandoverRule,
}

impl Adaptive {
    pub fn new(now: Instant, config: &Config, is_enabled: bool) -> Adaptive {
        let meter = Meter::new(now, config);
        let timeouts = AdaptiveTimeouts::new(config);
        Adaptive { is_enabled, meter, timeouts, handover: HandoverRule::new(config) }
    }

    /// Returns what is due. `successor` is the voter to which a leader would hand over.
    pub fn tick(&mut self, view: &View, successor: Option<NodeId>) -> Vec<Decision> {
        let is_due = self.meter.wake(view.now);
        let decisions = if self.meter.end_period(view) {
            [self.ping_all(view), self.handover.end_period(view, &self.meter, successor)].concat()
        } else if view.now >= self.meter.next_ping(view.is_electing()) {
            self.ping_all(view)
        } else if is_due {
            self.meter.ping_again(view)
        } else {
            Vec::new()
        };
        if is_due {
            self.meter.schedule(view.now, self.handover.was_sick_lately());
        }
        decisions
    }

    pub fn ping_all(&mut self, view: &View) -> Vec<Decision> {
        let pings = self.meter.ping_all(view);
        self.timeouts.estimate_election(view, &self.meter);
        pings
    }

    /// Takes the answer to the ping of the time `sent`. The peer needs `sync` for a disk write.
    pub fn note_answer(&mut self, view: &View, from: NodeId, sent: Instant, sync: Duration) {
        self.meter.note_answer(view.now, from, sent, sync);
        self.timeouts.estimate_election(view, &self.meter);
    }

    pub fn note_report(&mut self, view: &View, from: NodeId, report: Report) {
        self.meter.note_report(view.now, from, report);
        self.handover.note_report(view, from, report);
    }
}
