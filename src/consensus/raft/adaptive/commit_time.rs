//! The time in which a server could commit an entry, which decides a [handover](super::handover).
//!
//! A server measures in *periods* of about nine heartbeat intervals. It probes each peer once in a
//! period. That shows a steady delay, but not how often a link loses a message or a process is
//! paused. So while there are signs of either, it sends about two *extra probes* in each heartbeat
//! interval. All intervals are random, because a CPU quota pauses a process at regular times.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::commit_timer::CommitTimer;
use super::latency::SyncTimer;
use super::link_meter::{LinkMeter, RoundTrips, Samples};
use super::report::Report;
use crate::raft::quorum::{quorum, reached};
use crate::{Config, Configuration, Entry};
use kvraft_types::{Instant, NodeId, Random};

/// Bounds of a period, in heartbeat intervals.
const MIN_PERIOD_HEARTBEATS: u32 = 8;
pub(super) const MAX_PERIOD_HEARTBEATS: u32 = 10;

/// Number of heartbeat intervals after which a silent peer and its report no longer count.
const SILENCE_HEARTBEATS: u32 = 30;

/// Number of periods for which a lost probe is remembered.
const LOSS_PERIODS: u32 = 2;

/// Number of heartbeat intervals from which a write shows that the disk hangs. A leader commits
/// without its own disk, but only until its unwritten entries fill the log.
const HANGING_DISK_HEARTBEATS: u32 = 60;

/// Results of one period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Period {
    pub length: Duration,
    /// Estimated commit time, or the real one of a leader if that is longer. `None` if this server,
    /// or every quorum that it reaches, cannot write.
    pub commit: Option<Duration>,
    /// Bytes committed in a second of work; `None` if most of the work is still pending.
    pub throughput: Option<u64>,
    /// Time of the quickest write, or zero if there was none; `None` if the disk is full.
    pub disk: Option<Duration>,
}

/// Measurements of a server, and the reports of its peers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct CommitMeter {
    id: NodeId,
    heartbeat: Duration,
    random: Random,
    pub links: BTreeMap<NodeId, LinkMeter>,
    /// Latest report of each peer, and the time of its arrival.
    reports: BTreeMap<NodeId, (Report, Instant)>,
    period_start: Instant,
    pub period_end: Instant,
    /// Time of the next extra probes, or else the end of the period.
    pub due: Instant,
    /// Times by which this server has missed `due`. A paused process sends no probe, so its round
    /// trips do not show the pause.
    pub lateness: Samples,
    pub disk: SyncTimer,
    pub writes: Samples,
    pub commits: CommitTimer,
    /// Time since which the disk has been full.
    pub full_since: Option<Instant>,
    loss_periods_left: u32,
    /// True if any member has lost a probe lately.
    pub is_lossy: bool,
    pub last: Period,
    before_last: Period,
}

impl CommitMeter {
    pub fn new(now: Instant, config: &Config) -> CommitMeter {
        let period_end = now + config.heartbeat_interval * MIN_PERIOD_HEARTBEATS;
        let idle = Period { disk: Some(Duration::ZERO), ..Period::default() };
        CommitMeter {
            id: config.id,
            heartbeat: config.heartbeat_interval,
            random: Random::from_seed(config.seed.rotate_left(32)),
            links: BTreeMap::new(),
            reports: BTreeMap::new(),
            period_start: now,
            period_end,
            due: period_end,
            lateness: Samples::default(),
            disk: SyncTimer::default(),
            writes: Samples::default(),
            commits: CommitTimer::default(),
            full_since: None,
            loss_periods_left: 0,
            is_lossy: false,
            last: idle,
            before_last: idle,
        }
    }

    pub fn report_of(&self, peer: NodeId) -> Option<Report> {
        self.reports.get(&peer).map(|(report, _)| *report)
    }

    /// Returns the shortest commit time that any of `voters` reports.
    pub fn best_commit(&self, voters: &BTreeSet<NodeId>) -> Option<Duration> {
        voters.iter().filter_map(|id| self.report_of(*id)?.commit).min()
    }

    pub fn add_report(&mut self, now: Instant, from: NodeId, report: Report) {
        self.reports.insert(from, (report, now));
        // Losses compare only if all servers send as many probes.
        if report.has_lost_probes && !self.is_lossy {
            self.is_lossy = true;
            self.schedule(now, true);
        }
    }

    /// Returns the measured part of this server's report. It has the longer of two commit times,
    /// so that one lucky period attracts no leadership.
    pub fn own_report(&self, now: Instant) -> Report {
        Report {
            commit: self.last.commit.and(self.last.commit.max(self.before_last.commit)),
            disk: self.write_time(now),
            has_lost_probes: self.loss_periods_left > 0,
            ..Report::default()
        }
    }

    /// Returns the time that a write takes with its wait for earlier ones, as in a real commit.
    fn write_time(&self, now: Instant) -> Option<Duration> {
        self.full_since.is_none().then(|| self.disk.estimate(now))
    }

    /// Returns the time for which `peer` has answered no probe, if that is several periods.
    fn lasting_silence(&self, now: Instant, peer: NodeId) -> Option<Duration> {
        let silence = self.links.get(&peer)?.silence(now);
        (silence >= self.heartbeat * SILENCE_HEARTBEATS).then_some(silence)
    }

    /// Returns true if the disk has been full for so long that all peers have reported on theirs.
    pub fn stays_full(&self, now: Instant) -> bool {
        let limit = self.heartbeat * MAX_PERIOD_HEARTBEATS * 2;
        self.full_since.is_some_and(|since| now.since(since) >= limit)
    }

    /// Returns true if a quorum of other voters reports that it has space, and could commit.
    pub fn can_others_commit(&self, group: &Configuration) -> bool {
        quorum(group, |id| self.report_of(id).is_some_and(|it| it.disk.is_some()))
            && self.best_commit(&group.voters).is_some()
    }

    pub fn forget(&mut self, peer: NodeId) {
        self.links.remove(&peer);
        self.reports.remove(&peer);
    }

    /// Sets the time of the next probes.
    pub fn schedule(&mut self, now: Instant, wants_extra_probes: bool) {
        self.due = self.period_end;
        if wants_extra_probes || self.is_lossy {
            let interval = self.random.duration(self.heartbeat / 4..self.heartbeat * 3 / 4);
            self.due = self.due.min(now + interval);
        }
    }

    /// Ends a period and begins the next.
    pub fn end_period(&mut self, now: Instant, group: &Configuration) {
        let members = group.members();
        self.links.retain(|id, _| members.contains(id));
        self.reports.retain(|_, (_, at)| now.since(*at) < self.heartbeat * SILENCE_HEARTBEATS);
        self.count_losses(now);
        self.before_last = self.last;
        self.last = self.summarize_period(now, group);

        let lengths =
            self.heartbeat * MIN_PERIOD_HEARTBEATS..self.heartbeat * MAX_PERIOD_HEARTBEATS;
        self.period_start = now;
        self.period_end = now + self.random.duration(lengths);
    }

    fn count_losses(&mut self, now: Instant) {
        self.loss_periods_left = self.loss_periods_left.saturating_sub(1);
        for link in self.links.values_mut() {
            if link.end_period(now) {
                self.loss_periods_left = LOSS_PERIODS;
            }
        }
        self.is_lossy =
            self.loss_periods_left > 0 || self.reports.values().any(|(it, _)| it.has_lost_probes);
    }

    fn summarize_period(&mut self, now: Instant, group: &Configuration) -> Period {
        let write = std::mem::take(&mut self.writes).min.unwrap_or(self.disk.pending_for(now));
        let hang = (write >= self.heartbeat * HANGING_DISK_HEARTBEATS).then_some(write);
        let lateness = std::mem::take(&mut self.lateness).mean().unwrap_or_default();
        let real = self.commits.end_period(now);
        // The estimate covers what real commits hide: an idle leader's reads, and the time for
        // which requests wait until a paused leader takes them.
        let estimate = self.estimate(now, group, |it| it.mean.saturating_add(lateness));
        let commit = estimate.map(|it| it.max(real.latency()).max(hang.unwrap_or_default()));
        // A server without work counts as if it had committed one empty entry.
        let bytes = real.bytes.max(Entry::OVERHEAD as u64);
        let busy = commit.filter(|_| real.pending <= real.time).map(|it| it.max(real.time));
        Period {
            length: now.since(self.period_start),
            commit,
            throughput: busy.map(|time| (bytes as f64 / time.as_secs_f64()) as u64),
            disk: self.full_since.is_none().then_some(write),
        }
    }

    /// Returns the time after which a quorum would have stored an entry of this server.
    pub fn estimate(
        &self,
        now: Instant,
        group: &Configuration,
        round_trip: impl Fn(RoundTrips) -> Duration,
    ) -> Option<Duration> {
        let own_disk = self.write_time(now)?;
        let stored_by = |id: NodeId| {
            if id == self.id {
                return Some(own_disk);
            }
            let responds = self.lasting_silence(now, id).is_none();
            let round_trips = self.links.get(&id)?.round_trips.filter(|_| responds)?;
            let disk = self.report_of(id).map_or(Some(Duration::ZERO), |it| it.disk)?;
            Some(round_trip(round_trips).saturating_add(disk))
        };
        reached(group, |id| stored_by(id).map(Reverse)).map(|Reverse(time)| time)
    }
}
