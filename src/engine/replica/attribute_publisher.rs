//! Announcements: each member publishes its name and its client URLs.
//!
//! # The problem
//! A client may ask any member for the client URLs of *all* members. But a member only knows its
//! own, which it gets at its start.
//!
//! # The rule
//! Each member compares its own settings with the replicated state. If they differ, it proposes an
//! announcement through the leader, like a client's write. It does not wait for a response, because
//! the result appears in the state. Until then, it repeats the proposal at intervals.
//!
//! The leader accepts an announcement only from the member that it describes.

use std::time::Duration;

use super::member_requests::is_member;
use super::pending::{Origin, PendingRequest, Stage};
use super::{ActiveReplica, Request};
use crate::kv::version::CLUSTER_INFO_VERSION;
use crate::kv::{Announcement, Command, Operation};
use crate::storage::Disk;
use kvraft_consensus::Consensus;
use kvraft_consensus::types::Instant;

/// Number of heartbeats between two identical announcements, and the timeout of each.
const INTERVAL_HEARTBEATS: u32 = 10;

/// Announcement of a replica, and its schedule.
#[derive(Clone, Debug)]
pub struct AttributePublisher {
    own: Option<Announcement>,
    interval: Duration,
    /// Time of the next announcement.
    next: Instant,
}

impl AttributePublisher {
    /// Creates the schedule of a replica that starts at `now` and has the given heartbeat interval.
    pub fn starting_at(
        now: Instant,
        heartbeat: Duration,
        own: Option<Announcement>,
    ) -> AttributePublisher {
        AttributePublisher { own, interval: heartbeat * INTERVAL_HEARTBEATS, next: now }
    }
}

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Time of the next announcement; `None` if none is needed or no leader is known.
    pub(super) fn publish_deadline(&self) -> Option<Instant> {
        let is_time = self.machine.version() >= CLUSTER_INFO_VERSION
            && self.core.leader().is_some()
            && is_member(&self.configuration, self.id);
        let own = self.publisher.own.as_ref().filter(|_| is_time && !self.stopping)?;
        let is_known =
            self.machine.cluster_info().member(own.node).is_some_and(|known| {
                known.name == own.name && known.client_urls == own.client_urls
            });
        (!is_known).then_some(self.publisher.next)
    }

    /// Proposes the announcement if it is due and the state lacks it.
    pub(super) fn publish_attributes(&mut self, now: Instant) {
        if self.publish_deadline().is_none_or(|deadline| deadline > now) {
            return;
        }
        let Some(own) = self.publisher.own.clone() else { return };
        let deadline = now + self.publisher.interval;
        self.publisher.next = deadline;
        let command = Command { session: None, operation: Operation::Announce(own) }.encode();
        let has_room = command.len() as u64 + self.log_reserve <= self.log.room();
        if self.divergence.disagreed_at().is_some() || !has_room {
            return;
        }
        let request = Request::Write { command };
        let (origin, stage, revokes) = (Origin::Itself, Stage::Waiting, None);
        let own =
            PendingRequest { origin, request, arrived: now, deadline, stage, revokes, trace: None };
        let ticket = self.pending.insert(own);
        self.dispatch(now, ticket);
    }
}
