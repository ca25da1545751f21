//! Timeouts that follow the network and the disks (§5.6; dissertation, chapter 9).
//!
//! # Problem
//! Raft elects a leader only if a round trip and the disk writes of an election take less than an
//! election timeout. A long timeout makes every fail-over slow. A short one stops the group as soon
//! as its links or disks are slow: each candidate gives up before its votes arrive, and each leader
//! steps down before its first response.
//!
//! # Rule
//! Servers measure the round trip to each other with [pings](crate::raft::ping), and each server
//! times its own disk. The shortest timeout is **twice the latency of what the server waits for**:
//!
//! | server | waits for | latency |
//! |---|---|---|
//! | follower | its leader | the round trip to the leader |
//! | leader | each follower | the round trip to that follower, and its disk |
//! | without a leader | an election | the fastest quorum that responds, and the own disk |
//!
//! The configured timeout is the lower bound, and `MAX_FACTOR` times that the upper one. The
//! whole range grows by the same factor. A timer that is running follows each new measurement.
//!
//! # What can go wrong
//! - Silence is taken for slowness. A server that lengthens its timeout after each failed election
//!   has a very long one after a partition, just when it should elect a leader. So only an answer
//!   changes an estimate, and a quick answer ends the slowness at once.
//! - One slow server sets the pace for all. So no timeout depends on the slowest server, unless the
//!   quorum needs it.
//! - A server that was paused takes its own pause for a round trip. So it discards the
//!   measurements that were in progress when it missed a deadline.
//! - Slow links split the vote. All followers lose their leader at the same time, and each grants
//!   the others' pre-votes before it sees the result of its own. So a server on a slow network
//!   **yields**: if it has granted a pre-vote to a better rival, it lets one timeout pass before it
//!   becomes a candidate. It yields only once, because the rival may be unable to win.
//!
//! # Details
//! **Safety does not depend on this chapter.** A lease lasts for the configured timeout, and
//! loyalty never ends before that ([`read_index`](crate::raft::read_index)).
//!
//! **A sudden delay costs one election.** The leader steps down before the first late answer can
//! tell it why the followers are silent.
//!
//! **A server with fixed timeouts** sends no pings, but answers them. `kvctl sim --bug
//! fixed-timeouts` shows the outage without the rule.

use std::cmp::Reverse;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::meter::Meter;
use super::peer::{Latency, Peer};
use super::{Adaptive, View};
use crate::raft::quorum::reached;
use crate::{Config, Timeouts};
use kvraft_types::NodeId;

/// Largest factor by which the configured timeouts grow.
pub(crate) const MAX_FACTOR: u32 = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::raft) struct AdaptiveTimeouts {
    configured: Range<Duration>,
    election: Latency,
    /// True if this server has granted a pre-vote to a better candidate since it last had a leader.
    pub has_rival: bool,
    has_yielded: bool,
}

impl AdaptiveTimeouts {
    pub(super) fn new(config: &Config) -> AdaptiveTimeouts {
        AdaptiveTimeouts { configured: config.election_timeout.clone(), ..Default::default() }
    }

    /// Computes the latency of an election: this server's write, and then the request to the
    /// slowest server of the fastest quorum. Servers that have stopped answering do not count. If
    /// the others are no quorum, the slowest of them stands in.
    pub(super) fn estimate_election(&mut self, view: &View, meter: &Meter) {
        let interval = meter.ping_interval(view.is_electing());
        let answer_of = |id: NodeId| {
            if id == view.id {
                return Some(Reverse(Default::default()));
            }
            let Peer { latency, answered_at, round_trips, .. } = *meter.peers.get(&id)?;
            let timeout = interval + self.grown(self.configured.start, latency.round_trip);
            let answers = round_trips.is_some() && view.now < answered_at + timeout;
            answers.then_some(Reverse((latency.total(), latency)))
        };
        let voters = view.group.voters.union(&view.group.outgoing);
        let slowest =
            reached(view.group, answer_of).or(voters.filter_map(|id| answer_of(*id)).min());
        let Reverse((_, slowest)) = slowest.unwrap_or_default();
        let sync = slowest.sync.saturating_add(meter.sync_time(view.now));
        self.election = Latency { sync, ..slowest };
    }

    /// Returns `timeout`, a duration from the configured range, as it has grown for `latency`.
    fn grown(&self, timeout: Duration, latency: Duration) -> Duration {
        let configured = self.configured.start;
        let shortest = latency.saturating_mul(2).min(configured.saturating_mul(MAX_FACTOR));
        if shortest <= configured {
            return timeout;
        }
        let nanos = timeout.as_nanos().saturating_mul(shortest.as_nanos()) / configured.as_nanos();
        Duration::from_nanos(nanos.try_into().unwrap_or(u64::MAX))
    }

    pub fn forget_rival(&mut self) {
        self.has_rival = false;
        self.has_yielded = false;
    }
}

impl Adaptive {
    /// Returns the latency of what the election timer waits for. Only a follower has a `leader`.
    fn awaited_latency(&self, leader: Option<NodeId>) -> Latency {
        let Some(leader) = leader else { return self.timeouts.election };
        Latency { sync: Duration::ZERO, ..self.meter.latency_of(leader) }
    }

    /// Returns the time by which `timeout`, a configured wait for a leader, has grown.
    pub fn growth(&self, leader: Option<NodeId>, timeout: Duration) -> Duration {
        self.timeouts.grown(timeout, self.awaited_latency(leader).total()).saturating_sub(timeout)
    }

    /// Returns the time for which a leader waits for a response of `peer`.
    pub fn response_timeout(&self, peer: NodeId) -> Duration {
        self.timeouts.grown(self.timeouts.configured.end, self.meter.latency_of(peer).total())
    }

    /// Decides whether a server that has won its pre-vote lets a rival go first.
    pub fn yield_to_rival(&mut self) -> bool {
        let is_slow = !self.growth(None, self.timeouts.configured.start).is_zero();
        let yields = is_slow && self.timeouts.has_rival && !self.timeouts.has_yielded;
        self.timeouts.has_yielded |= yields;
        yields
    }

    pub fn describe_timeouts(&self, leader: Option<NodeId>, leads: bool) -> Timeouts {
        let Range { start, end } = self.timeouts.configured;
        let Latency { round_trip, sync } = self.awaited_latency(leader);
        let election = start + self.growth(leader, start)..end + self.growth(leader, end);
        let slowest = self.meter.peers.keys().map(|id| self.response_timeout(*id)).max();
        let response = if leads { slowest.unwrap_or(end) } else { end };
        let max_latency = start.saturating_mul(MAX_FACTOR) / 2;
        Timeouts { election, max_latency, round_trip, sync, response }
    }
}
