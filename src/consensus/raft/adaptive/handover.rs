//! Handover: a slow leader makes way for a faster server.
//!
//! # Problem
//! A minority of slow followers does not slow a group (§2), but a slow leader does: every command
//! passes its links and its CPU. A leader with a full disk stops all writes. As long as its
//! heartbeats arrive, no follower begins an election.
//!
//! # Rule
//! 1. Every voter reports its **commit time**: a leader measures its real commits, and the others
//!    estimate from [pings](crate::raft::ping) how long they would need.
//! 2. A leader that stays clearly slower than another voter [transfers](crate::raft::transfer) its
//!    leadership, and so does one whose disk is full.
//! 3. The handover has proved right if the successor stays much faster for ten seconds, or until
//!    the old leader has shown that it is slow as a follower too.
//! 4. Otherwise the cluster remembers the old leader's commit time and throughput for ten minutes,
//!    in which only a leader that is constantly twice as bad by both hands over.
//! 5. A leader that was already slow when an operator chose it stays until it has recovered.
//!
//! ```text
//!               100 ms                  commit time, with disks that take 1 ms
//!   leader S1 ────────── S2               S1: 101 ms
//!          │             │ 1 ms           S2:   2 ms, with S3
//!          └──────────── S3               S3:   2 ms, with S2
//!               100 ms
//! ```
//!
//! # What can go wrong
//! - All servers are slow, and pass the leadership around. So only a difference counts.
//! - A leader is slow *because* it leads: its entries fill the links. An estimate cannot tell that
//!   from links that are too narrow, because pings are small. A planned change of the leader fails
//!   no request, so the leader hands over, and the result decides.
//! - After such a handover the load grows, and so does the commit time. So the cluster also
//!   remembers the throughput, which more load does not lower.
//! - An operator wants a slow server to lead, perhaps because the clients are near it. While a
//!   fast follower is down, all other voters seem as slow as that server. So it has recovered only
//!   if its *own* time has fallen.
//! - The leader's links are too slow to bring the successor up to date. So it steps down when the
//!   transfer times out. The others have all committed entries.
//!
//! # Details
//! **A slow disk alone moves no leader**, because the followers form a quorum without it. A value
//! or a snapshot that fills a slow link for seconds may move one, like any other load.
//!
//! **The old leader judges the handover**, and repeats its baseline in each report until it forgets
//! it. If it restarts, the cluster may make one more. `kvctl sim --bug slow-leader-stays` shows a
//! group without the rule.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::meter::Meter;
use super::report::{Baseline, Report};
use super::{
    Adaptive, Decision, LONG_PERIODS, PERIOD_HEARTBEATS, RECENT_PERIODS, STEADY_PERIODS, View,
};
use crate::raft::quorum::quorum;
use crate::speed::{Handover, Impairment, Speed};
use crate::{Config, Configuration};
use kvraft_types::{Instant, NodeId, Term};

/// Difference that the scheduler of a busy machine can cause by itself.
const MARGIN: Duration = Duration::from_millis(15);

/// Number of election timeouts for which a leader must be slow. Long timeouts show that an operator
/// expects pauses.
const SLOW_TIMEOUTS: u32 = 10;

/// Time for which the cluster remembers a handover that has not helped.
const MEMORY: Duration = Duration::from_secs(600);

/// True if the difference is worth another leader: it can cost clients a fifth of their requests.
fn is_longer(time: Duration, than: Duration) -> bool {
    time > than.saturating_add(than / 4).saturating_add(MARGIN)
}

/// True if the difference is so large that the slower server counts as sick.
fn is_much_longer(time: Duration, than: Duration) -> bool {
    time > than.saturating_mul(2).saturating_add(MARGIN)
}

impl Baseline {
    fn worst(self, other: Baseline) -> Baseline {
        let throughput = self.throughput.into_iter().chain(other.throughput).min();
        Baseline { commit: self.commit.max(other.commit), throughput }
    }

    /// True if no change of the load explains the difference. More load lengthens each commit,
    /// because entries queue up, and less load lowers the throughput. Only slowness does both.
    fn is_much_worse_than(self, other: Baseline) -> bool {
        let (Some(own), Some(earlier)) = (self.throughput, other.throughput) else { return false };
        is_much_longer(self.commit, other.commit) && own < earlier / 2
    }
}

/// The last 64 periods, which show whether slowness lasts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct History {
    /// One bit for each period, which is set if it was slow. The lowest bit is the latest period.
    bits: u64,
    /// True from the start of steady slowness, which may have one fast period, until the recovery.
    is_steady: bool,
}

impl History {
    fn push(&mut self, is_slow: bool) {
        self.bits = self.bits << 1 | u64::from(is_slow);
        let has_begun = self.slow_among_last(STEADY_PERIODS + 1) >= STEADY_PERIODS;
        self.is_steady = self.is_recent() && (self.is_steady || has_begun);
    }

    fn is_recent(self) -> bool {
        self.slow_among_last(RECENT_PERIODS) > 0
    }

    /// True if the slowness is steady or takes a quarter of the time, and has taken `periods`.
    fn has_lasted(self, periods: u32) -> bool {
        let slow = self.bits.count_ones();
        self.is_recent() && (self.is_steady || slow >= u64::BITS / 4) && slow >= periods
    }

    fn is_constant(self) -> bool {
        self.slow_among_last(LONG_PERIODS) == LONG_PERIODS
    }

    /// True if the server has been slow lately, even if it is fast at the moment.
    fn is_suspect(self) -> bool {
        self.is_recent() || self.bits.count_ones() >= STEADY_PERIODS
    }

    fn slow_among_last(self, periods: u32) -> u32 {
        (self.bits & ((1 << periods) - 1)).count_ones()
    }
}

/// This server's handover, until it has proved right.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Probation {
    /// Commit time with which this server has given up, and its worst speed before that.
    commit: Duration,
    baseline: Baseline,
    /// Number of periods since the transfer has ended.
    periods: u32,
    was_successor_slow: bool,
    /// Periods in which this server was sick without the leader's work, and its successor was not.
    as_follower: History,
}

impl Probation {
    /// Takes a period as a follower. Returns true if the handover has proved right.
    fn observe(&mut self, is_sick: bool, leader_commit: Option<Duration>) -> bool {
        // The result must span a pause in recurring slowness.
        if self.periods < 2 * LONG_PERIODS {
            self.periods += 1;
            let is_faster = leader_commit.is_some_and(|time| is_much_longer(self.commit, time));
            self.as_follower.push(is_sick && is_faster);
            // The successor's first reports still describe its election.
            if self.periods >= STEADY_PERIODS && !is_faster {
                self.was_successor_slow = true;
                // Under irregular slowness, the periods before the handover understate the worst.
                self.baseline.commit = self.baseline.commit.max(leader_commit.unwrap_or_default());
            }
        }
        self.as_follower.is_steady || (self.periods == 2 * LONG_PERIODS && !self.was_successor_slow)
    }
}

/// A server's judgement of itself, and its last handover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::raft) struct HandoverRule {
    min_slow_periods: u32,
    /// Periods in which its commits or its disk were much slower than another voter's commits, and
    /// the latest such finding.
    sick_commits: (History, Option<Impairment>),
    sick_disk: (History, Option<Impairment>),
    /// Periods that speak for another leader, and that no earlier handover explains.
    slower: History,
    /// Worst speed in those periods, and the latest throughput of a slow period.
    worst: Option<Baseline>,
    throughput: Option<u64>,
    last: Option<(Handover, Instant)>,
    probation: Option<Probation>,
    /// Baselines of other servers' handovers, and when each was last reported.
    baselines: BTreeMap<NodeId, (Baseline, Instant)>,
    /// Successor that an operator has named, and the term that it is to lead.
    pub choice: Option<(NodeId, Term)>,
    /// Term that this server leads by an operator's choice.
    chosen_for: Option<Term>,
    /// Commit time at this server's election, if that was slow and it has not recovered since.
    slow_at_election: Option<Duration>,
}

impl HandoverRule {
    pub(super) fn new(config: &Config) -> HandoverRule {
        let time = config.election_timeout.start * SLOW_TIMEOUTS;
        let periods = time.div_duration_f64(config.heartbeat_interval * PERIOD_HEARTBEATS).ceil();
        // A history must be able to hold them.
        let min_slow_periods = (periods as u32).min(u64::BITS * 3 / 4);
        HandoverRule { min_slow_periods, ..HandoverRule::default() }
    }

    pub(super) fn note_report(&mut self, view: &View, from: NodeId, report: Report) {
        match report.baseline {
            Some(baseline) => self.baselines.insert(from, (baseline, view.now)),
            None => self.baselines.remove(&from),
        };
        if report.is_receiver_chosen && view.leads_since.is_some() {
            self.chosen_for = Some(view.term);
        }
    }

    /// Notes whether a new leader is slow already. The pings of its election show a delay that has
    /// only just begun.
    pub fn note_election(&mut self, view: &View, meter: &Meter) {
        let own = meter.estimate(view, |trips| trips.latest).max(meter.last.commit);
        // The estimates of the others count only if no voter is missing from their quorums.
        let others = view.group.voters.iter().filter(|id| **id != view.id);
        let best = others.map(|id| meter.report_of(*id)?.commit).min().flatten();
        self.slow_at_election =
            own.filter(|own| self.slower.is_steady || is_longer(*own, best.unwrap_or_default()));
    }

    pub(super) fn was_sick_lately(&self) -> bool {
        self.sick_commits.0.is_recent()
    }

    /// Applies the rule after a period, and reports the period to the peers.
    pub(super) fn end_period(
        &mut self,
        view: &View,
        meter: &Meter,
        successor: Option<NodeId>,
    ) -> Vec<Decision> {
        let is_sick = self.judge_period(view, meter);
        self.judge_last_handover(view, meter, is_sick);
        let due = successor.and_then(|to| self.due_handover(view, meter, to));
        let Some(handover) = due else { return self.reports(view, meter) };
        self.last = Some((handover, view.now));
        let mut drain = Duration::ZERO;
        if let (Impairment::SlowCommits { own, .. }, Some(baseline)) = (handover.cause, self.worst)
        {
            // Beside one unlucky period, any successor would seem fast.
            let commit = own.min(meter.before_last.commit.unwrap_or(own));
            self.probation = Some(Probation { commit, baseline, ..Probation::default() });
            // The entries under way need about one more commit time. If the leader stepped down
            // before that, their clients would not learn the outcome.
            drain = own.min(meter.periods(LONG_PERIODS)) * 2;
        }
        // The reports go first: they tell the followers that the coming change is planned.
        [self.reports(view, meter), vec![Decision::HandOver { to: handover.to, drain }]].concat()
    }

    /// Compares the last period with the best other voter. Returns true if its commits were sick.
    fn judge_period(&mut self, view: &View, meter: &Meter) -> bool {
        self.baselines.retain(|_, (_, reported)| view.now.since(*reported) < MEMORY);
        // A server that cannot lead is never too slow.
        let best = if view.may_campaign { best_commit(meter, view.group) } else { None };
        let best = best.unwrap_or(Duration::MAX);
        let own = meter.last.commit.unwrap_or_default();
        let disk = meter.last.disk;
        let is_sick = is_much_longer(own, best);
        let record = |(history, latest): &mut (History, _), is_slow, finding| {
            history.push(is_slow);
            *latest = if is_slow { Some(finding) } else { *latest };
        };
        record(&mut self.sick_commits, is_sick, Impairment::SlowCommits { own, best });
        let slow_disk = Impairment::SlowDisk { own: disk, best };
        record(&mut self.sick_disk, is_much_longer(disk, best), slow_disk);

        // A commit that spans several periods gives a throughput only in the last one.
        let is_slow = is_longer(own, best);
        self.throughput = if is_slow { meter.last.throughput.or(self.throughput) } else { None };
        let speed = Baseline { commit: own, throughput: self.throughput };
        let is_explained = self.baseline().is_some_and(|known| !speed.is_much_worse_than(known));
        self.slower.push(is_slow && !is_explained);
        if is_slow && !is_explained {
            self.worst = Some(self.worst.map_or(speed, |worst| worst.worst(speed)));
        } else if !self.slower.is_recent() {
            self.worst = None;
            // The first period has begun before the election, and perhaps before the slowness.
            let has_led = view.leads_since.is_some_and(|at| view.now > at + meter.periods(1));
            if has_led && meter.last.commit.is_some() {
                self.slow_at_election.take_if(|before| own <= MARGIN.max(*before / 2));
            }
        }
        is_sick
    }

    /// Returns the worst speed that a handover has not improved.
    fn baseline(&self) -> Option<Baseline> {
        let others = self.baselines.values().map(|(baseline, _)| *baseline);
        others.chain(self.probation.map(|probation| probation.baseline)).reduce(Baseline::worst)
    }

    fn judge_last_handover(&mut self, view: &View, meter: &Meter, is_sick: bool) {
        let (Some(probation), Some((handover, began))) = (&mut self.probation, self.last) else {
            return;
        };
        if view.is_transferring {
            return;
        }
        // The successor has stopped responding, so nothing was handed over.
        let has_failed = view.leads_since.is_some() && view.term == handover.term;
        let leader_commit = view.leader.and_then(|id| meter.report_of(id)?.commit);
        if has_failed || probation.observe(is_sick, leader_commit) || view.now >= began + MEMORY {
            self.probation = None;
        }
    }

    fn due_handover(&self, view: &View, meter: &Meter, to: NodeId) -> Option<Handover> {
        let best = meter.report_of(to)?.commit?;
        let handover = |cause| Some(Handover { term: view.term, to, cause });
        // A full server cannot store its vote. If the successor needed it, even reads would stop.
        if stays_full(view.now, meter) && can_others_commit(meter, view.group) {
            return handover(Impairment::FullDisk);
        }
        // An operator's choice arrives in the old leader's next report, so a new leader waits.
        let has_settled = view.now >= view.leads_since? + settling_time(view, meter);
        let is_wanted = self.chosen_for == Some(view.term) && self.slow_at_election.is_some();
        // Jitter often makes one server a little slower than another, but never for long.
        let is_clear = self.slower.is_constant()
            || (self.sick_commits.0.has_lasted(0) && self.baseline().is_none());
        let has_lasted = is_clear && self.slower.has_lasted(self.min_slow_periods);
        let own = meter.last.commit?;
        if is_longer(own, best) && has_lasted && has_settled && !is_wanted {
            return handover(Impairment::SlowCommits { own, best });
        }
        None
    }

    fn reports(&self, view: &View, meter: &Meter) -> Vec<Decision> {
        let is_settling = |(_, began)| view.now < began + settling_time(view, meter);
        let report = Report {
            // With the longer of two times, one lucky period attracts no leadership.
            commit: meter.last.commit.and(meter.last.commit.max(meter.before_last.commit)),
            disk: meter.full_since.is_none().then(|| meter.sync_time(view.now)),
            baseline: self.probation.map(|probation| probation.baseline),
            is_suspect: self.sick_commits.0.is_suspect(),
            has_lost_pings: meter.loss_periods > 0,
            is_handing_over: view.is_transferring || self.last.is_some_and(is_settling),
            is_receiver_chosen: false,
        };
        let for_peer =
            |id| Report { is_receiver_chosen: self.choice == Some((id, view.term)), ..report };
        view.awaited_peers().into_iter().map(|id| Decision::Report(id, for_peer(id))).collect()
    }

    pub fn speed(&self, view: &View, meter: &Meter) -> Speed {
        let (commits, slow_commits) = self.sick_commits;
        let (disk, slow_disk) = self.sick_disk;
        // Slowness that comes and goes matters only in a leader.
        let recurs = view.leads_since.is_some() && commits.has_lasted(self.min_slow_periods);
        let full_disk = stays_full(view.now, meter).then_some(Impairment::FullDisk);
        let slow_disk = if disk.is_steady { slow_disk } else { None };
        let slow_commits = if commits.is_steady || recurs { slow_commits } else { None };
        Speed {
            impairment: full_disk.or(slow_disk).or(slow_commits),
            can_others_commit: can_others_commit(meter, view.group),
            handover: self.last.map(|(handover, _)| handover),
            remembers_trial: self.baseline().is_some(),
        }
    }
}

/// Returns the time after which an election has ended, and reports of its term have arrived.
fn settling_time(view: &View, meter: &Meter) -> Duration {
    view.election_timeout + meter.periods(2)
}

fn best_commit(meter: &Meter, group: &Configuration) -> Option<Duration> {
    group.voters.iter().filter_map(|id| meter.report_of(*id)?.commit).min()
}

/// Returns true if the disk has been full for so long that all peers have reported on theirs.
fn stays_full(now: Instant, meter: &Meter) -> bool {
    meter.full_since.is_some_and(|since| now >= since + meter.periods(2))
}

fn can_others_commit(meter: &Meter, group: &Configuration) -> bool {
    let has_space = |id| meter.report_of(id).is_some_and(|report| report.disk.is_some());
    quorum(group, has_space) && best_commit(meter, group).is_some()
}

impl Adaptive {
    /// Removes the candidates for a transfer that would serve much worse than another. A candidate
    /// also needs its own disk, for the election.
    pub fn keep_fastest(
        &self,
        candidates: &mut Vec<NodeId>,
        has_caught_up: impl Fn(NodeId) -> bool,
    ) {
        let report = |id| self.meter.report_of(id);
        let time = |id| match report(id) {
            Some(Report { commit: Some(commit), disk: Some(disk), .. }) => commit.max(disk),
            _ => self.meter.latency_of(id).total(),
        };
        prefer(candidates, |id| report(id).is_none_or(|report| report.disk.is_some()));
        prefer(candidates, has_caught_up);
        prefer(candidates, |id| report(id).is_none_or(|report| report.commit.is_some()));
        let best = candidates.iter().map(|id| time(*id)).min().unwrap_or_default();
        prefer(candidates, |id| !is_longer(time(id), best));
        prefer(candidates, |id| report(id).is_some_and(|report| !report.is_suspect));
    }
}

/// Keeps only the good candidates, if there are any.
fn prefer(candidates: &mut Vec<NodeId>, is_good: impl Fn(NodeId) -> bool) {
    if candidates.iter().any(|id| is_good(*id)) {
        candidates.retain(|id| is_good(*id));
    }
}
