//! Timeouts that follow the network and the disks (§5.6; dissertation, chapter 9).
//!
//! # Problem
//! Raft elects a leader only if a round trip and the disk writes of an election take less than an
//! election timeout. A long timeout makes every fail-over slow. A short one stops the group as soon
//! as its links or disks are slow: each candidate gives up before its votes arrive, and each leader
//! steps down before its first response.
//!
//! # Rule
//! Servers measure the round trip to each other with [probes](super::probe), and each server times
//! its own disk. The shortest timeout is **twice the latency of what the server waits for**:
//!
//! | server | waits for | latency |
//! |---|---|---|
//! | follower | its leader | the round trip to the leader |
//! | leader | each follower | the round trip to that follower, and its disk |
//! | without a leader | an election | the fastest quorum that responds, and the own disk |
//!
//! The configured timeout is the lower bound, and [`MAX_FACTOR`] times that the upper one. The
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
//! **The rule is off** until the driver calls
//! [`adapt_timeouts`](crate::Consensus::adapt_timeouts). A server with fixed timeouts sends no
//! probes, but answers them. Probes are ordinary inputs of the core, so a recording replays them.
//!
//! # Tests
//! `tests/deterministic/replica/slowness.rs` tests the points above. `kvctl sim --bug
//! fixed-timeouts` shows the outage without the rule.

use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::latency::Latency;
use super::measurements::{MeasuredPeer, Measurements};
use crate::raft::quorum::quorum;
use crate::raft::state::{Leader, Raft, RoleState};
use crate::{Config, Timeouts};
use kvraft_types::{Instant, NodeId};

/// Factor between a latency and the shortest timeout that waits for it.
const MARGIN: u32 = 2;

/// Largest factor by which the configured timeouts grow.
pub const MAX_FACTOR: u32 = 64;

/// Returns the longest latency with which elections succeed reliably, if the shortest election
/// timeout is configured as `configured`.
fn max_latency(configured: Duration) -> Duration {
    configured.saturating_mul(MAX_FACTOR) / MARGIN
}

/// Returns `timeout`, a duration from the configured range, as it has grown for `latency`.
fn grown(config: &Config, timeout: Duration, latency: Duration) -> Duration {
    let configured = config.election_timeout.start;
    if latency.saturating_mul(MARGIN) <= configured || configured.is_zero() {
        return timeout;
    }
    let shortest = latency.min(max_latency(configured)) * MARGIN;
    let nanos = timeout.as_nanos().saturating_mul(shortest.as_nanos()) / configured.as_nanos();
    Duration::from_nanos(nanos.try_into().unwrap_or(u64::MAX))
}

/// Times for which a leader waits for the responses of its followers.
pub(in crate::raft) struct ResponseTimeouts<'a> {
    config: &'a Config,
    measured: Option<&'a Measurements>,
}

impl ResponseTimeouts<'_> {
    pub fn of(&self, peer: NodeId) -> Duration {
        let latency = self.measured.map_or_else(Latency::default, |it| it.latency_of(peer));
        grown(self.config, self.config.election_timeout.end, latency.total())
    }
}

/// Better candidate to which this server has granted a pre-vote since it last had a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Rival {
    None,
    Granted,
    /// This server has already let the rival go first.
    Yielded,
}

impl Raft {
    /// Returns the latency of what the election timer waits for.
    fn awaited_latency(&self) -> Latency {
        let Some(measured) = &self.measured else { return Latency::default() };
        match self.known_leader() {
            Some(leader) => Latency { sync: Duration::ZERO, ..measured.latency_of(leader) },
            None => measured.election,
        }
    }

    /// Returns the time by which `timeout`, a configured wait for a leader, has grown.
    pub(in crate::raft) fn growth_of(&self, timeout: Duration) -> Duration {
        grown(&self.config, timeout, self.awaited_latency().total()).saturating_sub(timeout)
    }

    /// Returns the longest election timeout of the group, as a leader or a candidate sees it.
    pub(in crate::raft) fn longest_election_timeout(&self) -> Duration {
        let configured = self.config.election_timeout.end;
        configured + self.growth_of(configured)
    }

    /// Returns the time for which a leader waits for a response of `peer`.
    pub(in crate::raft) fn response_timeout(&self, peer: NodeId) -> Duration {
        ResponseTimeouts { config: &self.config, measured: self.measured.as_deref() }.of(peer)
    }

    /// Returns the state of a leader that is to be changed, and its response timeouts.
    pub(in crate::raft) fn leader_and_timeouts(
        &mut self,
    ) -> Option<(&mut Leader, ResponseTimeouts<'_>)> {
        let Raft { role: RoleState::Leader(leader), config, measured, .. } = self else {
            return None;
        };
        Some((leader, ResponseTimeouts { config, measured: measured.as_deref() }))
    }

    pub(in crate::raft) fn describe_timeouts(&self) -> Option<Timeouts> {
        let measured = self.measured.as_ref()?;
        let Range { start, end } = self.config.election_timeout;
        let Latency { round_trip, sync } = self.awaited_latency();
        let election = start + self.growth_of(start)..end + self.growth_of(end);
        let followers = measured.peers.keys().filter(|_| self.leading().is_some());
        let response = followers.map(|id| self.response_timeout(*id)).max().unwrap_or(end);
        Some(Timeouts { election, max_latency: max_latency(start), round_trip, sync, response })
    }

    /// Records a pre-vote that this server has granted to a better candidate.
    pub(in crate::raft) fn note_rival(&mut self) {
        if let Some(measured) = self.measured.as_mut().filter(|it| it.rival == Rival::None) {
            measured.rival = Rival::Granted;
        }
    }

    pub(in crate::raft) fn forget_rival(&mut self) {
        if let Some(measured) = &mut self.measured {
            measured.rival = Rival::None;
        }
    }

    /// Decides whether a server that has won its pre-vote lets a rival go first.
    pub(in crate::raft) fn yield_to_rival(&mut self) -> bool {
        let is_slow = !self.growth_of(self.config.election_timeout.start).is_zero();
        let Some(measured) = &mut self.measured else { return false };
        let yields = is_slow && measured.rival == Rival::Granted;
        if yields {
            measured.rival = Rival::Yielded;
        }
        yields
    }

    /// Computes the latency of an election: this server's write, and then the request to the
    /// slowest server of the fastest quorum. Servers that have stopped answering do not count. If
    /// the others are no quorum, the slowest of them stands in.
    pub(super) fn estimate_election(&mut self, now: Instant) {
        let Some(measured) = &self.measured else { return };
        let configuration = self.log.configuration();
        let is_voter =
            |id| configuration.voters.contains(id) || configuration.outgoing.contains(id);
        let interval = self.probe_interval();
        let answers = |peer: &MeasuredPeer| {
            let timeout = self.config.election_timeout.start;
            now.since(peer.answered_at)
                < interval + grown(&self.config, timeout, peer.latency.round_trip)
        };
        let mut voters: Vec<_> =
            measured.peers.iter().filter(|(id, peer)| is_voter(*id) && answers(peer)).collect();
        voters.sort_by_key(|(_, peer)| peer.latency.total());

        let mut asked = vec![self.id()];
        let mut slowest = Latency::default();
        for (id, peer) in voters {
            if quorum(configuration, |voter| asked.contains(&voter)) {
                break;
            }
            asked.push(*id);
            slowest = peer.latency;
        }
        let sync = slowest.sync.saturating_add(measured.meter.disk.estimate(now));
        if let Some(measured) = &mut self.measured {
            measured.election = Latency { sync, ..slowest };
        }
    }
}
