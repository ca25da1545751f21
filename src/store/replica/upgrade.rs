//! Upgrades: raises the version of the state machine once all members support the next one.
//!
//! # The problem
//! The behaviour of a new version must begin at the same entry on all replicas
//! ([`kv::version`](kvraft_kv::version)). If the leader proposed a version too early, every member
//! with an older program would stop.
//!
//! # The rule
//! A replica whose program supports a newer version than the active one reports this to its
//! leader: immediately after a change of leader, and then every few heartbeats. The leader proposes
//! the next version once *all* members, learners included, have reported within the last seconds
//! that they support it. Once the cluster is up to date, no reports are sent.
//!
//! A new cluster needs no reports: its logs [begin with the raises](kvraft_kv::founding_commands).
//!
//! An operator can hold a version back, to keep the way to the older program open. A replica that
//! is held neither reports nor proposes anything above its limit, so one such member is enough.
//!
//! # Caveats
//! A proposal may be lost with its leader, or made twice. All replicas refuse a raise to any
//! version but the next. If an older program replaces a member's program between its report and the
//! raise, that member stops at the raise and names the version it needs.

use std::collections::BTreeMap;
use std::time::Duration;

use super::PeerMessage;
use super::context::Context;
use kvraft_core_api::Consensus;
use kvraft_kv::Operation;
use kvraft_types::{Instant, NodeId, Term};

/// Number of heartbeats between two reports, or between two checks by the leader, while nothing
/// changes. This is enough time for a proposal to be applied.
const INTERVAL_HEARTBEATS: u32 = 4;

/// Number of such intervals after which a report is outdated.
const VALID_INTERVALS: u32 = 15;

/// Versions that the members' programs support.
#[derive(Clone, Debug)]
pub struct Upgrade {
    interval: Duration,
    /// Time of the next report or check.
    next: Instant,
    /// Leader and active version at the last report or check.
    context: (Option<(NodeId, Term)>, u16),
    reports: BTreeMap<NodeId, (u16, Instant)>,
    /// Highest version that the operator allows.
    pub(super) limit: u16,
}

impl Upgrade {
    /// Creates the state of a replica that starts at `now` and has the given heartbeat interval.
    pub fn starting_at(now: Instant, heartbeat: Duration) -> Upgrade {
        let interval = heartbeat * INTERVAL_HEARTBEATS;
        Upgrade {
            interval,
            next: now,
            context: (None, 0),
            reports: BTreeMap::new(),
            limit: u16::MAX,
        }
    }

    /// Highest version that this replica agrees to.
    fn offered_version(&self, cx: &Context<impl Consensus>) -> u16 {
        cx.options.machine.supports.min(self.limit)
    }

    /// Time of the next report or check; `None` if the latest allowed version is active.
    pub(super) fn next_deadline(&self, cx: &Context<impl Consensus>) -> Option<Instant> {
        let can_rise = self.offered_version(cx) > cx.state.version() && cx.capabilities().upgrades;
        can_rise.then_some(self.next)
    }

    /// Reports the supported version to the leader. If this replica leads and all members are
    /// ready, it proposes the next version instead.
    pub(super) fn maintain(&mut self, cx: &mut Context<impl Consensus>) {
        let Some(deadline) = self.next_deadline(cx) else { return };
        let context = (cx.known_leader, cx.state.version());
        if deadline > cx.now && context == self.context {
            return;
        }
        (self.next, self.context) = (cx.now + self.interval, context);
        match cx.leader {
            Some(id) if id == cx.id && self.all_are_ready(cx) => {
                let to = cx.state.version() + 1;
                let _ = cx.propose(Operation::RaiseVersion { to });
            }
            Some(id) if id == cx.id => {}
            Some(to) => {
                let message = PeerMessage::Supports { version: self.offered_version(cx) };
                cx.send(to, message);
            }
            None => {}
        }
    }

    /// Records the version that a member's program supports.
    pub(super) fn on_supported_version(
        &mut self,
        cx: &mut Context<impl Consensus>,
        from: NodeId,
        version: u16,
    ) {
        if !cx.is_member(from) {
            return;
        }
        let before = self.reports.insert(from, (version, cx.now));
        if before.is_none_or(|(before, _)| before < version) {
            self.next = cx.now;
        }
    }

    /// True if all other members support the next version.
    fn all_are_ready(&self, cx: &Context<impl Consensus>) -> bool {
        let (to, valid) = (cx.state.version() + 1, self.interval * VALID_INTERVALS);
        let ready = |id: &NodeId| {
            self.reports
                .get(id)
                .is_some_and(|(version, heard)| *version >= to && cx.now.since(*heard) <= valid)
        };
        cx.others().iter().all(ready)
    }
}
