//! Measurements of a server: when it sends [probes](super::probe), and what it learns from them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::commit_time::{CommitMeter, MAX_PERIOD_HEARTBEATS};
use super::commit_timer::CommitTimer;
use super::handover::HandoverState;
use super::latency::{Latency, next_estimate};
use super::loss::Checks;
use super::probe::ProbeId;
use super::timeouts::Rival;
use crate::Consensus;
use crate::raft::message::Message;
use crate::raft::named::Named;
use crate::raft::state::Raft;
use kvraft_types::{Instant, NodeId};

/// Number of heartbeat intervals for which a measured disk write counts.
const SYNC_LIFETIME_HEARTBEATS: u32 = 100;

/// State that only a server with adaptive timeouts has.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::raft) struct Measurements {
    /// Members that have answered a probe.
    pub(super) peers: BTreeMap<NodeId, MeasuredPeer>,
    /// Latency of an election, as of the last probe or answer.
    pub(super) election: Latency,
    probed_at: Instant,
    /// End of this server's last pause. Earlier probes measure the pause, and not the link.
    resumed_at: Instant,
    pub(super) rival: Rival,
    pub(super) meter: CommitMeter,
    pub(super) handover: HandoverState,
    pub(super) checks: Checks,
}

impl Measurements {
    pub(super) fn latency_of(&self, peer: NodeId) -> Latency {
        self.peers.get(&peer).map_or_else(Latency::default, |peer| peer.latency)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct MeasuredPeer {
    pub latency: Latency,
    /// Time of its last answer to a probe.
    pub answered_at: Instant,
}

impl Raft {
    pub(in crate::raft) fn begin_measuring(&mut self, now: Instant) {
        self.measured.get_or_insert_with(|| {
            Box::new(Measurements {
                peers: BTreeMap::new(),
                election: Latency::default(),
                probed_at: now,
                resumed_at: Instant::default(),
                rival: Rival::None,
                meter: CommitMeter::new(now, &self.config),
                handover: HandoverState::default(),
                checks: Checks::new(),
            })
        });
    }

    /// Discards the measurements in progress if this server has missed its time to probe by more
    /// than an election timeout.
    pub(in crate::raft) fn before_step(&mut self, now: Instant) {
        let Some(measured) = &mut self.measured else { return };
        let interval = self.config.heartbeat_interval * MAX_PERIOD_HEARTBEATS;
        if now.since(measured.probed_at) > interval + self.config.election_timeout.start {
            measured.resumed_at = now;
            measured.meter.disk.cancel();
        }
    }

    /// Times the writes and the commits that a step has begun or ended.
    pub(in crate::raft) fn after_step(&mut self, now: Instant) {
        let leads = self.leading().is_some();
        let Some(measured) = &mut self.measured else { return };
        let meter = &mut measured.meter;
        if let Some(time) = meter.disk.persisted(now, self.durability.done) {
            meter.writes.add(time);
        }
        if self.durability.asked > self.durability.done {
            meter.disk.begin(now, self.durability.asked);
        }
        if leads {
            let appended = self.draft.iter().flat_map(|draft| &draft.entries);
            appended.clone().for_each(|entry| measured.handover.note_appended(entry));
            let bytes = appended.map(|entry| entry.size() as u64).sum();
            meter.commits.observe(now, bytes, self.log.last_index(), self.commit_index);
        } else {
            meter.commits = CommitTimer::default();
        }
        if meter.is_lossy {
            self.check_for_losses(now);
        }
    }

    /// Returns the hint that the driver must pass in if this server does not know `is_full` yet.
    pub(in crate::raft) fn disk_hint_for(&self, is_full: bool) -> Option<Message> {
        let has_changed = self.measured.as_ref()?.meter.full_since.is_some() != is_full;
        has_changed.then(|| Named::DiskChanged { is_full }.encode())
    }

    pub(in crate::raft) fn disk_changed(&mut self, now: Instant, is_full: bool) {
        if let Some(measured) = &mut self.measured {
            measured.meter.full_since = is_full.then_some(now);
        }
    }

    fn is_electing(&self) -> bool {
        self.leader().is_none() && self.may_campaign()
    }

    /// Returns the longest time between two probes to a peer.
    pub(super) fn probe_interval(&self) -> Duration {
        self.config.heartbeat_interval * if self.is_electing() { 1 } else { MAX_PERIOD_HEARTBEATS }
    }

    /// Returns the time of the next probe or check; `None` with fixed timeouts.
    pub(in crate::raft) fn next_measurement(&self) -> Option<Instant> {
        let measured = self.measured.as_ref()?;
        let mut next = measured.meter.due;
        if self.is_electing() {
            next = next.min(measured.probed_at + self.probe_interval());
        }
        if measured.meter.is_lossy {
            next = measured.checks.values().map(|check| check.due).fold(next, Instant::min);
        }
        Some(next)
    }

    /// Sends the probes, reports and checks that are due.
    pub(in crate::raft) fn measure(&mut self, now: Instant) {
        let interval = self.probe_interval();
        let Some(measured) = &mut self.measured else { return };
        let meter = &mut measured.meter;
        let is_due = now >= meter.due;
        if is_due {
            meter.lateness.add(now.since(meter.due));
        }
        if now >= meter.period_end {
            meter.end_period(now, self.log.configuration());
            self.send_probes(now);
            self.compare_with_peers(now);
        } else if now >= measured.probed_at + interval {
            self.send_probes(now);
        } else if is_due {
            let links = meter.links.iter().filter(|(_, link)| link.allows_extra_probe(now));
            let peers = links.map(|(id, _)| *id).collect();
            self.send_probes_to(now, &self.measured_peers() & &peers);
        }
        if let Some(measured) = self.measured.as_mut().filter(|_| is_due) {
            measured.meter.schedule(now, measured.handover.commits.recent.is_some());
        }
        if self.leading().is_some_and(|leader| now >= leader.heartbeat_due) {
            self.check_for_losses(now);
        }
    }

    /// Returns the servers that this one waits for, or would wait for as the leader.
    pub(super) fn measured_peers(&self) -> BTreeSet<NodeId> {
        let learners = &self.log.configuration().learners;
        if self.leading().is_some() || self.is_electing() {
            self.others()
        } else if self.may_campaign() {
            &self.others() - learners
        } else {
            self.known_leader().filter(|_| learners.contains(&self.id())).into_iter().collect()
        }
    }

    pub(in crate::raft) fn send_probes(&mut self, now: Instant) {
        let members = self.others();
        let Some(measured) = &mut self.measured else { return };
        measured.probed_at = now;
        measured.peers.retain(|id, _| members.contains(id));
        measured.meter.disk.expire(now, self.config.heartbeat_interval * SYNC_LIFETIME_HEARTBEATS);
        self.send_probes_to(now, self.measured_peers());
        self.estimate_election(now);
    }

    fn send_probes_to(&mut self, now: Instant, peers: BTreeSet<NodeId>) {
        let probe = ProbeId { incarnation: self.questions.incarnation(), sent: now };
        for id in peers {
            self.send(id, Named::Probe(probe).encode());
            if let Some(measured) = &mut self.measured {
                measured.meter.links.entry(id).or_default().probed(now);
            }
        }
    }

    /// Answers a probe, even with fixed timeouts.
    pub(in crate::raft) fn probe(&mut self, now: Instant, from: NodeId, probe: ProbeId) {
        let sync = self.measured.as_ref().map_or(Duration::ZERO, |it| it.meter.disk.estimate(now));
        self.send(from, Named::ProbeReply { probe, sync }.encode());
    }

    pub(in crate::raft) fn probe_reply(
        &mut self,
        now: Instant,
        from: NodeId,
        probe: ProbeId,
        sync: Duration,
    ) {
        let is_own = probe.incarnation == self.questions.incarnation();
        let is_member = self.others().contains(&from);
        let Some(measured) = &mut self.measured else { return };
        // The time in a probe is rounded down to a microsecond.
        let is_valid = probe.sent + Duration::from_micros(1) > measured.resumed_at;
        if is_own && is_member && is_valid {
            let peer = measured.peers.entry(from).or_default();
            let round_trip = next_estimate(peer.latency.round_trip, now.since(probe.sent));
            *peer = MeasuredPeer { latency: Latency { round_trip, sync }, answered_at: now };
            measured.meter.links.entry(from).or_default().answered(now, probe.sent);
            self.estimate_election(now);
        }
    }

    /// Drops the measurements of a server that seems to have exited.
    pub(in crate::raft) fn forget_peer(&mut self, peer: NodeId) {
        if let Some(measured) = &mut self.measured {
            measured.peers.remove(&peer);
            measured.meter.forget(peer);
        }
    }
}
