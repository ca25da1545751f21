//! Recovery from a lost message within a few round trips, on a server that measures its links.
//!
//! A follower notices a lost request only when the next one arrives, and nothing shows the leader a
//! lost response. So a leader whose response is late sends a *check*: a heartbeat that names the
//! last entry that it has sent. The follower acknowledges that entry, or refuses the heartbeat and
//! gets the entries again. TCP's tail loss probe does the same (RFC 8985 §7).
//!
//! A late response is usually not lost. Until a member has lost a ping, the leader therefore sets
//! no timer for this, and waits for at least a heartbeat interval.

use std::time::Duration;

use super::parts::checks::{Awaited, Check, Checks};
use super::progress::{Progress, State};
use super::replication::AppendHeader;
use super::state::Raft;
use kvraft_types::{Instant, NodeId};

/// Time that a response may take besides two round trips, for a scheduler and a quick disk.
const SLACK: Duration = Duration::from_millis(4);

/// Bytes that a ping and its answer take on a link.
const PING_BYTES: usize = 256;

impl Raft {
    /// Returns the time after which a small request to `peer` or its response may be lost.
    pub(super) fn loss_timeout(&self, peer: NodeId) -> Duration {
        let meter = &self.adaptive.meter;
        let shortest = if meter.is_lossy { Duration::ZERO } else { self.config.heartbeat_interval };
        meter.latency_of(peer).round_trip.saturating_mul(2).saturating_add(SLACK).max(shortest)
    }

    pub(super) fn next_check(&self) -> Option<Instant> {
        let next = self.checks.values().map(|check| check.due).min();
        if self.adaptive.meter.is_lossy { next } else { None }
    }

    /// Updates the timers, and sends the checks that are due.
    pub(super) fn check_for_losses(&mut self, now: Instant) {
        let followers = self.leading().into_iter().flat_map(|leader| leader.progress.keys());
        let mut checks: Checks =
            followers.filter_map(|id| Some((*id, self.check_of(now, *id)?))).collect();
        for (id, check) in checks.iter_mut().filter(|(_, check)| check.due <= now) {
            check.wait = check.wait.saturating_mul(2);
            check.due = now + check.wait;
            let Some(leader) = self.leading() else { return };
            let previous = leader.progress[id].next_index.previous();
            if self.log.term(previous).is_some() {
                self.send(
                    *id,
                    AppendHeader::of(self).append_entries(&self.log, previous, Vec::new()),
                );
            }
        }
        self.checks = checks;
    }

    fn check_of(&self, now: Instant, id: NodeId) -> Option<Check> {
        let leader = self.leading()?;
        let progress = leader.progress.get(&id)?;
        let Progress { match_index, next_index, acknowledged_round, .. } = *progress;
        let round = leader.reads.newest_round();
        let awaited = match progress.state {
            State::Snapshot(_) => return None,
            State::Probe { .. } => Awaited::Match { next_index },
            _ if next_index > match_index.next() => Awaited::Entries { after: match_index },
            _ if acknowledged_round < round => Awaited::Round(round),
            _ => return None,
        };
        if let Some(check) = self.checks.get(&id).filter(|check| check.awaited == awaited) {
            return Some(*check);
        }
        // A check overtakes the entries that are still being sent, and would be refused. A ping
        // takes half the slack at 1 Mbit/s. The rest of a longer round trip counts as distance.
        let (_, bytes) = progress.status(self.log.last_index()).in_flight;
        let per_ping = self.adaptive.meter.quickest_round_trip(id)?.min(SLACK / 2);
        let wait = self.loss_timeout(id) + per_ping * (bytes / PING_BYTES) as u32;
        Some(Check { awaited, wait, due: now + wait })
    }
}
