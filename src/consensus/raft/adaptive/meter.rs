//! Measurement of the time in which a server could commit an entry.
//!
//! A server pings each peer once in a *period*. That shows a steady delay, but not how often a link
//! loses a message or a process is paused. So while there are signs of either, it sends about two
//! *extra pings* in each heartbeat interval. All intervals are random, because a CPU quota pauses a
//! process at regular times.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::peer::{Latency, Peer, RoundTrips, Samples, next_estimate};
use super::report::Report;
use super::{Decision, LONG_PERIODS, PERIOD_HEARTBEATS, RECENT_PERIODS, STEADY_PERIODS, View};
use crate::raft::quorum::reached;
use crate::{Config, Entry};
use kvraft_types::{Instant, NodeId, Random};

/// Times work that is done in order, such as writes or commits, one batch at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Stopwatch {
    /// Position at which the batch that is being timed ends, its size, and its start.
    timed: Option<(u64, u64, Instant)>,
    /// Size of the work after that batch.
    waiting_bytes: u64,
    /// Times and total size of the batches that have ended in this period.
    samples: Samples,
    bytes: u64,
}

impl Stopwatch {
    /// Takes the positions up to which work is requested and done. Returns the time of a batch.
    fn observe(&mut self, now: Instant, requested: u64, done: u64) -> Option<Duration> {
        let ended = self.timed.take_if(|(end, ..)| *end <= done);
        if self.timed.is_none() && requested > done {
            self.timed = Some((requested, take(&mut self.waiting_bytes), now));
        }
        let (_, bytes, start) = ended?;
        self.samples.add(now.since(start));
        self.bytes += bytes;
        Some(now.since(start))
    }

    fn pending_for(&self, now: Instant) -> Duration {
        self.timed.map_or(Duration::ZERO, |(.., start)| now.since(start))
    }
}

/// Results of one period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Period {
    /// Estimated commit time, or the real one of a leader if that is longer. `None` if this server,
    /// or every quorum that it reaches, cannot write.
    pub commit: Option<Duration>,
    /// Bytes committed in a second of work; `None` if most of the work is still pending.
    pub throughput: Option<u64>,
    /// Time of the quickest write, or zero if there was none.
    pub disk: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::raft) struct Meter {
    heartbeat: Duration,
    seed: u64,
    pub(super) peers: BTreeMap<NodeId, Peer>,
    period_end: Instant,
    /// Time of the next extra pings, or else the end of the period.
    due: Instant,
    pinged_at: Instant,
    /// Pause from which this server discards the measurements in progress, and the last one's end.
    max_pause: Duration,
    resumed_at: Instant,
    /// Times by which this server has missed `due`. A paused process sends no ping, so its round
    /// trips do not show the pause.
    lateness: Samples,
    writes: Stopwatch,
    /// Estimated time of a write, and when it was measured.
    sync: Duration,
    synced_at: Instant,
    /// Time since which the disk has been full.
    pub full_since: Option<Instant>,
    commits: Stopwatch,
    /// Number of periods for which this server still reports a lost ping.
    pub(super) loss_periods: u32,
    /// True if any member has lost a ping lately.
    pub is_lossy: bool,
    pub(super) last: Period,
    pub(super) before_last: Period,
}

impl Meter {
    pub(super) fn new(now: Instant, config: &Config) -> Meter {
        let mut meter = Meter { heartbeat: config.heartbeat_interval, ..Meter::default() };
        meter.seed = config.seed.rotate_left(32);
        meter.max_pause = meter.periods(1) + config.election_timeout.start;
        meter.pinged_at = now;
        meter.period_end = now + meter.periods(4) / 5;
        meter.due = meter.period_end;
        meter
    }

    /// Returns the longest time that `count` periods take.
    pub(super) fn periods(&self, count: u32) -> Duration {
        self.heartbeat * PERIOD_HEARTBEATS * count
    }

    fn draw(&mut self, range: std::ops::Range<Duration>) -> Duration {
        self.seed = self.seed.wrapping_add(1);
        Random::from_seed(self.seed).duration(range)
    }

    /// Takes the start of a step, which shows whether the server was paused.
    pub fn note_step(&mut self, now: Instant) {
        if now.since(self.pinged_at) > self.max_pause {
            self.resumed_at = now;
            self.writes.timed = None;
        }
    }

    /// Takes the numbers of the last disk writes that were requested and completed.
    pub fn note_writes(&mut self, now: Instant, requested: u64, done: u64) {
        if let Some(time) = self.writes.observe(now, requested, done) {
            self.sync = next_estimate(self.sync, time);
            self.synced_at = now;
        }
    }

    /// Takes a leader's last index and commit index, after it has appended `bytes`.
    pub fn note_commits(&mut self, now: Instant, bytes: u64, last: u64, committed: u64) {
        self.commits.waiting_bytes += bytes;
        self.commits.observe(now, last, committed);
    }

    pub fn stop_timing_commits(&mut self) {
        self.commits = Stopwatch::default();
    }

    pub(super) fn note_answer(
        &mut self,
        now: Instant,
        from: NodeId,
        sent: Instant,
        sync: Duration,
    ) {
        // An earlier ping measures this server's own pause, and not the link.
        if sent + Duration::from_micros(1) > self.resumed_at {
            self.peers.entry(from).or_default().note_answer(now, sent, sync);
        }
    }

    pub(super) fn note_report(&mut self, now: Instant, from: NodeId, report: Report) {
        self.peers.entry(from).or_default().report = Some((report, now));
        // Losses compare only if all servers send as many pings.
        if report.has_lost_pings && !self.is_lossy {
            self.is_lossy = true;
            self.schedule(now, true);
        }
    }

    /// Drops the measurements of a server that seems to have exited.
    pub fn forget(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }

    pub fn latency_of(&self, peer: NodeId) -> Latency {
        self.peers.get(&peer).map_or_else(Latency::default, |peer| peer.latency)
    }

    pub fn quickest_round_trip(&self, peer: NodeId) -> Option<Duration> {
        Some(self.peers.get(&peer)?.round_trips?.min)
    }

    pub fn report_of(&self, peer: NodeId) -> Option<Report> {
        self.peers.get(&peer)?.report.map(|(report, _)| report)
    }

    /// Returns the time that a write takes. A disk loses no request, so a write that is still
    /// pending counts with its age.
    pub fn sync_time(&self, now: Instant) -> Duration {
        self.sync.max(self.writes.pending_for(now))
    }

    /// Returns the longest time between two pings to a peer.
    pub(super) fn ping_interval(&self, is_electing: bool) -> Duration {
        if is_electing { self.heartbeat } else { self.periods(1) }
    }

    pub(super) fn next_ping(&self, is_electing: bool) -> Instant {
        self.pinged_at + self.ping_interval(is_electing)
    }

    pub fn deadline(&self, is_electing: bool) -> Instant {
        self.due.min(self.next_ping(is_electing))
    }

    /// Returns true if the time of [`Meter::schedule`] has come, and records the delay.
    pub(super) fn wake(&mut self, now: Instant) -> bool {
        if now >= self.due {
            self.lateness.add(now.since(self.due));
        }
        now >= self.due
    }

    pub(super) fn schedule(&mut self, now: Instant, wants_extra_pings: bool) {
        self.due = self.period_end;
        if wants_extra_pings || self.is_lossy {
            self.due = self.due.min(now + self.draw(self.heartbeat / 4..self.heartbeat * 3 / 4));
        }
    }

    pub(super) fn ping_all(&mut self, view: &View) -> Vec<Decision> {
        self.pinged_at = view.now;
        // An idle server has no write that could show that its disk is fast again.
        if view.now.since(self.synced_at) > self.periods(LONG_PERIODS) {
            self.sync = Duration::ZERO;
        }
        self.ping(view.now, view.awaited_peers())
    }

    pub(super) fn ping_again(&mut self, view: &View) -> Vec<Decision> {
        let mut peers = view.awaited_peers();
        peers.retain(|id| self.peers.get(id).is_some_and(|peer| peer.allows_extra_ping(view.now)));
        self.ping(view.now, peers)
    }

    fn ping(&mut self, now: Instant, peers: BTreeSet<NodeId>) -> Vec<Decision> {
        peers.iter().for_each(|id| self.peers.entry(*id).or_default().note_ping(now));
        peers.into_iter().map(Decision::Ping).collect()
    }

    /// Ends the period and begins the next. Returns false if it is too early for that.
    pub(super) fn end_period(&mut self, view: &View) -> bool {
        if view.now < self.period_end {
            return false;
        }
        let members = view.group.members();
        let lifetime = self.periods(RECENT_PERIODS);
        self.peers.retain(|id, _| members.contains(id));
        self.loss_periods = self.loss_periods.saturating_sub(1);
        for peer in self.peers.values_mut() {
            peer.report.take_if(|(_, arrived)| view.now.since(*arrived) >= lifetime);
            if peer.end_period(view.now) {
                self.loss_periods = RECENT_PERIODS;
            }
        }
        let mut reports = self.peers.values().filter_map(|peer| peer.report);
        self.is_lossy = self.loss_periods > 0 || reports.any(|(report, _)| report.has_lost_pings);
        self.before_last = self.last;
        self.last = self.summarize(view);
        self.period_end = view.now + self.draw(self.periods(4) / 5..self.periods(1));
        true
    }

    fn summarize(&mut self, view: &View) -> Period {
        let disk = take(&mut self.writes.samples).min.unwrap_or(self.writes.pending_for(view.now));
        let lateness = take(&mut self.lateness).mean();
        let batches = take(&mut self.commits.samples);
        // A server without work counts as if it had committed one empty entry.
        let bytes = take(&mut self.commits.bytes).max(Entry::OVERHEAD as u64);
        let pending = self.commits.pending_for(view.now);

        // The estimate covers what real commits hide: an idle leader's reads, and the time for
        // which requests wait until a paused leader takes them.
        let estimate = self.estimate(view, |trips| trips.mean.saturating_add(lateness));
        let Some(estimate) = estimate else { return Period { disk, ..Period::default() } };
        let mut commit = estimate.max(batches.mean()).max(pending);
        // A leader commits without a disk that hangs only until its unwritten entries fill the log.
        if disk >= self.periods(STEADY_PERIODS) {
            commit = commit.max(disk);
        }
        let throughput = (bytes as f64 / commit.max(batches.sum).as_secs_f64()) as u64;
        let throughput = (pending <= batches.sum).then_some(throughput);
        Period { commit: Some(commit), throughput, disk }
    }

    /// Returns the time after which a quorum would have stored an entry of this server.
    pub(super) fn estimate(
        &self,
        view: &View,
        round_trip: impl Fn(RoundTrips) -> Duration,
    ) -> Option<Duration> {
        if self.full_since.is_some() {
            return None;
        }
        let stored_by = |id: NodeId| {
            if id == view.id {
                return Some(self.sync_time(view.now));
            }
            let responds = |peer: &&Peer| peer.silence(view.now) < self.periods(RECENT_PERIODS);
            let round_trips = self.peers.get(&id).filter(responds)?.round_trips?;
            let disk = self.report_of(id).map_or(Some(Duration::ZERO), |report| report.disk)?;
            Some(round_trip(round_trips).saturating_add(disk))
        };
        reached(view.group, |id| stored_by(id).map(Reverse)).map(|Reverse(time)| time)
    }
}
