//! Recovery from a lost message within a few round trips, on a server that measures its links.
//!
//! A follower notices a lost request only when the next one arrives, and nothing shows the leader a
//! lost response. So a leader whose response is late sends a *check*: a heartbeat that names the
//! last entry that it has sent. The follower acknowledges that entry, or refuses the heartbeat and
//! gets the entries again. TCP's tail loss probe does the same (RFC 8985 §7).
//!
//! A late response is usually not lost. Until a member has lost a probe, the leader therefore sets
//! no timer for this, and waits for at least a heartbeat interval.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::raft::message::Message;
use crate::raft::progress::{Progress, State};
use crate::raft::state::Raft;
use crate::speed::PeerTiming;
use kvraft_types::{Instant, LogIndex, NodeId};

/// Time that a response may take besides two round trips, for a scheduler and a quick disk.
const SLACK: Duration = Duration::from_millis(4);

/// Bytes that a probe and its answer take on a link.
const PROBE_BYTES: u64 = 256;

/// Time that these bytes take at 1 Mbit/s. The rest of a longer round trip counts as distance.
const MAX_PROBE_TRANSMISSION: Duration = Duration::from_millis(2);

/// Returns the longest time that `bytes` may occupy a link, and the servers at its ends, if a probe
/// can return in `round_trip`.
fn transmission_time(bytes: u64, round_trip: Duration) -> Duration {
    let probes = (bytes / PROBE_BYTES).try_into().unwrap_or(u32::MAX);
    round_trip.min(MAX_PROBE_TRANSMISSION) * probes
}

/// Timers of the followers that owe a response.
pub(super) type Checks = BTreeMap<NodeId, Check>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Check {
    awaited: Awaited,
    wait: Duration,
    pub due: Instant,
}

/// Response that a leader waits for. The timer restarts when this changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Awaited {
    Match { next_index: LogIndex },
    Entries { after: LogIndex },
    Round(u64),
}

impl Awaited {
    fn of(progress: &Progress, round: u64) -> Option<Awaited> {
        let Progress { match_index, next_index, .. } = *progress;
        match progress.state {
            State::Snapshot(_) => None,
            State::Probe { .. } => Some(Awaited::Match { next_index }),
            _ if next_index > match_index.next() => Some(Awaited::Entries { after: match_index }),
            _ => (progress.acknowledged_round < round).then_some(Awaited::Round(round)),
        }
    }
}

impl Raft {
    pub(in crate::raft) fn describe_peer(&self, peer: NodeId) -> Option<PeerTiming> {
        let measured = self.measured.as_ref()?;
        let meter = &measured.meter;
        let shortest = if meter.is_lossy { Duration::ZERO } else { self.config.heartbeat_interval };
        let round_trip = measured.latency_of(peer).round_trip;
        Some(PeerTiming {
            loss_timeout: round_trip.saturating_mul(2).saturating_add(SLACK).max(shortest),
            is_handing_over: meter.report_of(peer).is_some_and(|it| it.is_handing_over),
        })
    }

    /// Returns the time after which a follower repeats its request for the read index.
    pub(in crate::raft) fn read_retry_interval(&self) -> Duration {
        let timing = self.known_leader().and_then(|leader| self.describe_peer(leader));
        let heartbeat = self.config.heartbeat_interval;
        timing.map_or(heartbeat, |timing| timing.loss_timeout.min(heartbeat))
    }

    /// Updates the timers, and sends the checks that are due.
    pub(super) fn check_for_losses(&mut self, now: Instant) {
        let followers = self.leading().into_iter().flat_map(|leader| leader.progress.keys());
        let mut checks: Checks =
            followers.filter_map(|id| Some((*id, self.next_check(now, *id)?))).collect();
        for (id, check) in checks.iter_mut().filter(|(_, check)| check.due <= now) {
            check.wait = check.wait.saturating_mul(2);
            check.due = now + check.wait;
            if let Some(message) = self.check_message(*id) {
                self.send(*id, message);
            }
        }
        if let Some(measured) = &mut self.measured {
            measured.checks = checks;
        }
    }

    fn next_check(&self, now: Instant, id: NodeId) -> Option<Check> {
        let (measured, leader) = self.measured.as_ref().zip(self.leading())?;
        let progress = leader.progress.get(&id)?;
        let awaited = Awaited::of(progress, leader.reads.newest_round())?;
        if let Some(check) = measured.checks.get(&id).filter(|check| check.awaited == awaited) {
            return Some(*check);
        }
        // A check overtakes the entries that are still being sent, and would be refused.
        let (_, bytes) = progress.status(self.log.last_index()).in_flight;
        let round_trip = measured.meter.links.get(&id)?.round_trips?.min;
        let wait =
            self.describe_peer(id)?.loss_timeout + transmission_time(bytes as u64, round_trip);
        Some(Check { awaited, wait, due: now + wait })
    }

    fn check_message(&self, id: NodeId) -> Option<Message> {
        let leader = self.leading()?;
        let prev_log_index = leader.progress.get(&id)?.next_index.previous();
        Some(Message::AppendEntries {
            term: self.term(),
            prev_log_index,
            prev_log_term: self.log.term(prev_log_index)?,
            entries: Vec::new(),
            leader_commit: self.commit_index,
            round: leader.reads.newest_round(),
        })
    }
}
