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

use super::context::Context;
use super::pending::{Origin, PendingRequest};
use kvraft_core_api::Consensus;
use kvraft_kv::protocol::Request;
use kvraft_kv::version::CLUSTER_INFO_VERSION;
use kvraft_kv::{Announcement, Operation};
use kvraft_types::Instant;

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

    /// Time of the next announcement; `None` if none is needed or no leader is known.
    pub(super) fn next_deadline(&self, cx: &Context<impl Consensus>) -> Option<Instant> {
        let is_time = cx.state.version() >= CLUSTER_INFO_VERSION
            && cx.leader.is_some()
            && cx.is_member(cx.id);
        let own = self.own.as_ref().filter(|_| is_time && !cx.stopping)?;
        let is_known =
            cx.state.cluster_info().member(own.node).is_some_and(|known| {
                known.name == own.name && known.client_urls == own.client_urls
            });
        (!is_known).then_some(self.next)
    }

    /// Returns the request that proposes the announcement, if that is due and the state lacks it.
    pub(super) fn publish(&mut self, cx: &Context<impl Consensus>) -> Option<PendingRequest> {
        self.next_deadline(cx).filter(|deadline| *deadline <= cx.now)?;
        self.next = cx.now + self.interval;
        let command = cx.state.encode_write(Operation::Announce(self.own.clone()?));
        let is_possible = cx.disagreed_at.is_none() && cx.has_room(command.len());
        let request = is_possible.then_some(Request::Write { command })?;
        Some(PendingRequest::new(cx.now, Origin::Itself, request, self.interval, None))
    }
}
