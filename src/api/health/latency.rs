//! Time that a request needs, as it follows from the latencies of links and disks.
//!
//! Heartbeats keep flowing over a congested link, only later and later. The leader then has its
//! quorum, and no entry waits in an idle cluster, although every request would time out.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::{ClusterObservation, MemberObservation};
use kvraft_types::NodeId;

/// Longest round trip with which requests succeed reliably. By default, a client gives a node 0.9 s
/// for an attempt, and the next attempt needs the same round trip again.
const ROUND_TRIP_LIMIT: Duration = Duration::from_millis(850);

/// The same for nodes that adapt their timeouts. Their leader outlasts the first attempt, and then
/// gets the rest of the client's five seconds. A read may need two round trips in that time.
const ADAPTIVE_ROUND_TRIP_LIMIT: Duration = Duration::from_millis(2200);

/// Longest time for storing an entry with which a put succeeds. Its retries wait for the first
/// attempt, and a client gives up after five seconds by default.
const WRITE_LIMIT: Duration = Duration::from_millis(4500);

/// Operations of a disk that an entry waits for: the one in progress, and its own.
const DISK_OPERATIONS: u32 = 2;

/// Rounds of stored messages that a put waits for in a cluster without a stable leader: the two
/// votes on its own block, and those on the block in progress.
const VOTING_ROUNDS: u32 = 4;

fn one_way(from: &MemberObservation, to: NodeId) -> Duration {
    let millis = from.condition.as_ref().and_then(|it| it.link_latency_millis.get(&to));
    Duration::from_millis(millis.copied().unwrap_or_default())
}

fn round_trip(a: &MemberObservation, b: &MemberObservation) -> Duration {
    one_way(a, b.node) + one_way(b, a.node)
}

impl ClusterObservation {
    /// Describes why `member` is too slow to help with a request.
    pub(crate) fn slowness(&self, member: &MemberObservation) -> Option<String> {
        let node = member.node;
        let disk = member.condition.as_ref().map_or(0, |it| it.disk_latency_millis);
        let (trip, partner) = match self.stable_leader() {
            Some(leader) if leader.node != node => (round_trip(leader, member), "the leader"),
            _ => (self.confirmation_time(member), "a quorum"),
        };
        let adapts = member.condition.as_ref().is_some_and(|it| it.election_timeout.is_some());
        let limit = if adapts { ADAPTIVE_ROUND_TRIP_LIMIT } else { ROUND_TRIP_LIMIT };
        if trip > limit {
            return Some(format!("a round trip from node {node} to {partner} takes {trip:.1?}"));
        }
        let rounds = if self.model.capabilities().stable_leader { 1 } else { VOTING_ROUNDS };
        let write = (trip + Duration::from_millis(disk) * DISK_OPERATIONS) * rounds;
        (write > WRITE_LIMIT).then(|| format!("node {node} may need {write:.1?} to store an entry"))
    }

    /// Returns the time in which the fastest quorum answers `origin`, or zero if there is none.
    fn confirmation_time(&self, origin: &MemberObservation) -> Duration {
        let trip = |member: &MemberObservation| round_trip(origin, member);
        let is_enough = |limit: &Duration| {
            self.is_quorum(self.ready_members().filter(|member| trip(member) <= *limit))
        };
        BTreeSet::from_iter(self.ready_members().map(trip))
            .into_iter()
            .find(is_enough)
            .unwrap_or_default()
    }
}
