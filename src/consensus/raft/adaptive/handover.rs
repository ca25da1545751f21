//! Handover: a slow leader makes way for a faster server.
//!
//! # Problem
//! A minority of slow followers does not slow a group (§2), but a slow leader does: every command
//! passes its links and its CPU. A leader with a full disk stops all writes. As long as its
//! heartbeats arrive, no follower begins an election.
//!
//! # Rule
//! 1. Every voter reports its **commit time**: a leader measures its real commits, and the others
//!    estimate from [probes](super::probe) how long they would need.
//! 2. A leader that stays clearly slower than another voter [transfers](crate::raft::transfer) its
//!    leadership, and so does one whose disk is full.
//! 3. The handover has proved right if the successor stays much faster for ten seconds, or until
//!    the old leader has shown that it is slow as a follower too.
//! 4. Otherwise the cluster remembers the old leader's commit time and throughput for ten minutes,
//!    in which only a leader that is twice as bad by both hands over.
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
//!   from links that are too narrow, because probes are small. Only a trial can, and a planned
//!   change of the leader fails no request. So the leader hands over, and the result decides.
//! - After such a trial the load grows, and so does the commit time. So the cluster also
//!   remembers the throughput, which more load does not lower.
//! - One large value, or a follower that catches up, fills a slow link for a while. A handover
//!   would only interrupt that transfer, so its periods do not count. A sick follower may never
//!   catch up, so a transfer to it is no such exception.
//! - An operator wants a slow server to lead, perhaps because the clients are near it. While a
//!   fast follower is down, all other voters seem as slow as that server. So it has recovered only
//!   if its *own* time has fallen.
//! - The leader's links are too slow to bring the successor up to date. So it steps down when the
//!   transfer times out. The others have all committed entries.
//!
//! # Details
//! **Safety does not depend on this chapter**, which only decides when to begin a transfer.
//!
//! **A slow disk alone moves no leader**, because the followers form a quorum without it.
//!
//! **The old leader judges the trial**, and repeats its baseline in each report until it forgets
//! it. If it restarts, the cluster may make one more trial.
//!
//! **The rule is off** with fixed [timeouts](super::timeouts). Reports are ordinary inputs, so a
//! recording replays them.
//!
//! # Tests
//! `tests/deterministic/replica/handover.rs` tests the points above, and `src/lab/sim/tests`
//! compares the rule with fixed leaders under random patterns of slowness. `kvctl sim --bug
//! slow-leader-stays` shows a group without the rule.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::commit_time::{MAX_PERIOD_HEARTBEATS, Period};
use super::report::Report;
use super::suspicion::{MARGIN, Suspicion, is_longer, is_much_longer};
use super::trial::{Baseline, MEMORY, Trial};
use crate::Entry;
use crate::raft::named::Named;
use crate::raft::state::Raft;
use crate::speed::{Handover, Impairment, Speed};
use kvraft_known_bugs::PeerBug;
use kvraft_types::{Instant, LogIndex, NodeId, Term};

/// Number of election timeouts for which a leader must be slow. Long timeouts show that an operator
/// expects pauses.
const SLOW_TIMEOUTS: u32 = 10;

/// Limit of that time in periods, which a [`Suspicion`] must be able to hold.
const MAX_SLOW_PERIODS: u32 = 48;

/// Longest time for which a leader holds commands back while its backlog reaches the successor.
const MAX_DRAIN_TIME: Duration = Duration::from_secs(10);

/// Size from which one entry can fill a slow link for a second.
const LARGE_ENTRY_BYTES: usize = 32 << 10;

/// Number of large entries without a pause from which they are the usual load.
const USUAL_LARGE_ENTRIES: u32 = 4;

/// A server's judgement of itself, and its last handover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct HandoverState {
    /// Periods in which this server's commits or its disk were much slower than another voter.
    pub commits: Suspicion,
    disk: Suspicion,
    /// Periods that speak for another leader, and those of them that no failed trial explains.
    slower: Suspicion,
    unexplained: Suspicion,
    /// Latest and worst speed since the former have begun.
    latest: Option<Baseline>,
    worst: Option<Baseline>,
    last: Option<(Handover, Instant)>,
    trial: Option<Trial>,
    /// Index of the last large entry that a follower lacks, and their number since the last pause.
    large_entries: Option<(LogIndex, u32)>,
    /// Baselines of other servers' trials, and when each was last reported.
    baselines: BTreeMap<NodeId, (Baseline, Instant)>,
    /// Successor that an operator has named, and the term that it is to lead.
    choice: Option<(NodeId, Term)>,
    /// Term that this server leads by an operator's choice.
    chosen_for: Option<Term>,
    /// Commit time at this server's election, if that was slow and it has not recovered since.
    slow_at_election: Option<Duration>,
}

impl HandoverState {
    pub fn note_appended(&mut self, entry: &Entry) {
        if entry.size() >= LARGE_ENTRY_BYTES {
            let earlier = self.large_entries.map_or(0, |(_, count)| count);
            self.large_entries = Some((entry.index, earlier.saturating_add(1)));
        }
    }

    /// Returns the worst speed that a handover has not improved.
    fn baseline(&self) -> Option<Baseline> {
        let others = self.baselines.values().map(|(baseline, _)| *baseline);
        others.chain(self.trial.map(|trial| trial.baseline)).reduce(Baseline::worst)
    }

    /// Records a period, given the `best` commit time of the other voters.
    fn observe(&mut self, period: Period, best: Option<Duration>) {
        let commits = period.commit.zip(best).filter(|(own, best)| is_longer(*own, *best));
        let sick_commits = commits.filter(|(own, best)| is_much_longer(*own, *best));
        let sick_disk = period.disk.zip(best).filter(|(own, best)| is_much_longer(*own, *best));
        self.commits.observe(sick_commits.map(|(own, best)| Impairment::SlowCommits { own, best }));
        self.disk.observe(sick_disk.map(|(own, best)| Impairment::SlowDisk { own, best }));

        let finding = commits.map(|(own, best)| Impairment::SlowCommits { own, best });
        self.slower.observe(finding);
        if self.slower.recent.is_none() {
            self.latest = None;
            self.worst = None;
        } else if let Some((commit, _)) = commits {
            // A commit that spans several periods gives a throughput only in the last one.
            let throughput = period.throughput.or(self.latest.and_then(|it| it.throughput));
            let speed = Baseline { commit, throughput };
            self.latest = Some(speed);
            self.worst = Some(self.worst.map_or(speed, |worst| worst.worst(speed)));
        }
        let is_explained =
            self.latest.zip(self.baseline()).is_some_and(|(own, it)| !own.is_much_worse_than(it));
        self.unexplained.observe(finding.filter(|_| !is_explained));
    }
}

/// The decision.
impl Raft {
    /// Applies the rule after a period, and reports the period to the peers.
    pub(super) fn compare_with_peers(&mut self, now: Instant) {
        self.judge_own_speed(now);
        self.judge_last_handover(now);
        self.note_recovery(now);
        match self.due_handover(now) {
            Some(handover) => self.begin_handover(now, handover),
            None => self.send_reports(now),
        }
    }

    fn judge_own_speed(&mut self, now: Instant) {
        let counts = !self.had_single_transfer(now) && self.may_campaign();
        let Some(measured) = &mut self.measured else { return };
        let best = measured.meter.best_commit(&self.log.configuration().voters);
        let state = &mut measured.handover;
        state.baselines.retain(|_, (_, reported)| now.since(*reported) < MEMORY);
        state.observe(measured.meter.last, best.filter(|_| counts));
    }

    /// Returns true if a transfer that will end by itself has used this leader's links.
    fn had_single_transfer(&mut self, now: Instant) -> bool {
        let Some(meter) = self.measured.as_ref().map(|it| &it.meter) else { return false };
        let is_sick = |id| meter.report_of(id).is_some_and(|it| it.disk.is_none() || it.is_suspect);
        let followers = self.leading().into_iter().flat_map(|leader| &leader.progress);
        let is_healthy = |id: NodeId| self.responds(now, id) && !is_sick(id);
        let followers = followers.filter(|(id, _)| is_healthy(**id)).map(|(_, it)| it);
        let is_catching_up = followers.clone().any(|it| {
            let (_, bytes) = it.status(self.log.last_index()).in_flight;
            let is_far_behind = it.match_index.next() < self.log.cached_from();
            it.snapshot().is_some() || (is_far_behind && bytes >= LARGE_ENTRY_BYTES)
        });
        let delivered = followers.map(|it| it.match_index).min();
        let Some(measured) = &mut self.measured else { return false };
        let large = &mut measured.handover.large_entries;
        let is_single = large.is_some_and(|(_, count)| count < USUAL_LARGE_ENTRIES);
        large.take_if(|(last, _)| delivered.is_none_or(|index| index >= *last));
        is_catching_up || is_single
    }

    fn judge_last_handover(&mut self, now: Instant) {
        let (term, leader) = (self.term(), self.known_leader());
        let is_transferring = self.leading().map(|leader| leader.transfer.is_some());
        let Some(measured) = &mut self.measured else { return };
        let state = &mut measured.handover;
        let Some((trial, (handover, _))) = state.trial.as_mut().zip(state.last) else { return };
        match is_transferring {
            Some(true) => {}
            // The successor has stopped responding, so there was no trial.
            Some(false) if term == handover.term => state.trial = None,
            _ => {
                let report = leader.and_then(|id| measured.meter.report_of(id));
                trial.observe(state.commits.latest(), report.and_then(|it| it.commit));
                state.trial.take_if(|trial| trial.can_be_forgotten(now));
            }
        }
    }

    fn note_recovery(&mut self, now: Instant) {
        let Some(elected) = self.leading().map(|leader| leader.since) else { return };
        let Some(measured) = &mut self.measured else { return };
        let (period, state) = (measured.meter.last, &mut measured.handover);
        // The first period has begun before the election, and perhaps before the slowness.
        let is_fast = now.since(elected) > period.length && state.slower.recent.is_none();
        if let Some(commit) = period.commit.filter(|_| is_fast) {
            state.slow_at_election.take_if(|before| commit <= MARGIN.max(*before / 2));
        }
    }

    /// Returns the handover that this server must begin now, if any.
    fn due_handover(&self, now: Instant) -> Option<Handover> {
        let leader = self.leading().filter(|leader| leader.transfer.is_none())?;
        if self.config.bugs.is(PeerBug::SlowLeaderStays) {
            return None;
        }
        let measured = self.measured.as_ref()?;
        let (meter, state) = (&measured.meter, &measured.handover);
        let to = self.best_successor(now)?;
        let best = meter.report_of(to)?.commit?;
        let handover = |cause| Handover { term: self.term(), to, cause };

        // A full server cannot store its vote. If the successor needed it, even reads would stop.
        if meter.stays_full(now) && meter.can_others_commit(self.log.configuration()) {
            return Some(handover(Impairment::FullDisk));
        }

        // An operator's choice arrives in the old leader's next report, so a new leader waits.
        let has_settled = now.since(leader.since) >= self.settling_time();
        let is_wanted = state.chosen_for == Some(self.term()) && state.slow_at_election.is_some();
        // Jitter often makes one server a little slower than another, but never for long.
        let is_clear = state.commits.lasting(0).is_some() || state.slower.is_constant();
        let has_lasted = is_clear && state.unexplained.lasting(self.min_slow_periods()).is_some();
        let own = meter.last.commit.filter(|own| is_longer(*own, best))?;
        let is_due = has_settled && has_lasted && !is_wanted;
        is_due.then(|| handover(Impairment::SlowCommits { own, best }))
    }

    fn min_slow_periods(&self) -> u32 {
        let time = self.config.election_timeout.start * SLOW_TIMEOUTS;
        let period = self.config.heartbeat_interval * MAX_PERIOD_HEARTBEATS;
        MAX_SLOW_PERIODS.min(time.div_duration_f64(period).ceil() as u32)
    }

    fn begin_handover(&mut self, now: Instant, handover: Handover) {
        assert_ne!(handover.to, self.id(), "a leader is never its own successor");
        let Some(measured) = &mut self.measured else { return };
        let state = &mut measured.handover;
        state.last = Some((handover, now));
        let mut timeout = self.config.election_timeout.end;
        if let Impairment::SlowCommits { own, .. } = handover.cause {
            state.trial = state.worst.map(|baseline| Trial::new(now, own, baseline));
            // The entries under way need about one more commit time. If the leader stepped down
            // before that, their clients would not learn the outcome.
            timeout += own.saturating_mul(2).min(MAX_DRAIN_TIME);
        }
        // The report tells the followers that the coming change is planned.
        self.send_reports(now);
        self.begin_transfer(now, None, handover.to, timeout);
    }
}

/// The choice of a successor.
impl Raft {
    /// Notes the successor that an operator has named, if any.
    pub(in crate::raft) fn note_choice(&mut self, successor: Option<NodeId>) {
        if let Some(measured) = &mut self.measured {
            measured.handover.choice = successor.map(|id| (id, self.hard_state.term.next()));
        }
    }

    /// Notes whether a new leader is slow already. The probes of its election show a delay that has
    /// only just begun.
    pub(in crate::raft) fn note_speed_at_election(&mut self, now: Instant) {
        let Some(measured) = &mut self.measured else { return };
        let (group, meter) = (self.log.configuration(), &measured.meter);
        let own = meter.estimate(now, group, |it| it.latest).max(meter.last.commit);
        // The estimates of the others count only if no voter is missing from their quorums.
        let others = group.voters.iter().filter(|id| **id != self.config.id);
        let best = others.map(|id| meter.report_of(*id).and_then(|it| it.commit)).min().flatten();
        let is_steadily_slow = measured.handover.slower.steady.is_some();
        measured.handover.slow_at_election =
            own.filter(|own| is_steadily_slow || is_longer(*own, best.unwrap_or_default()));
    }

    /// Removes the candidates for a transfer that would serve much worse than another. A candidate
    /// also needs its own disk, for the election.
    pub(in crate::raft) fn keep_fastest(&self, now: Instant, candidates: &mut Vec<NodeId>) {
        let Some((measured, leader)) = self.measured.as_ref().zip(self.leading()) else { return };
        let report = |id| measured.meter.report_of(id);
        let time = |id| match report(id) {
            Some(Report { commit: Some(commit), disk: Some(disk), .. }) => commit.max(disk),
            _ => measured.latency_of(id).total(),
        };
        prefer(candidates, |id| report(id).is_none_or(|it| it.disk.is_some()));
        prefer(candidates, |id| {
            let progress = &leader.progress[&id];
            progress.match_index >= self.commit_index
                || progress.has_caught_up(now, self.response_timeout(id))
        });
        prefer(candidates, |id| report(id).is_none_or(|it| it.commit.is_some()));
        let best = candidates.iter().map(|id| time(*id)).min().unwrap_or_default();
        prefer(candidates, |id| !is_longer(time(id), best));
        prefer(candidates, |id| report(id).is_some_and(|it| !it.is_suspect));
    }
}

/// Keeps only the good candidates, if there are any.
fn prefer(candidates: &mut Vec<NodeId>, is_good: impl Fn(NodeId) -> bool) {
    if candidates.iter().any(|id| is_good(*id)) {
        candidates.retain(|id| is_good(*id));
    }
}

/// The reports.
impl Raft {
    /// Returns the time after which an election has ended, and reports of its term have arrived.
    fn settling_time(&self) -> Duration {
        self.longest_election_timeout() + self.config.heartbeat_interval * MAX_PERIOD_HEARTBEATS * 2
    }

    fn send_reports(&mut self, now: Instant) {
        let Some(measured) = &self.measured else { return };
        let HandoverState { commits, last, trial, choice, .. } = measured.handover;
        let is_transferring = self.leading().is_some_and(|leader| leader.transfer.is_some());
        let report = Report {
            baseline: trial.map(|trial| trial.baseline),
            is_suspect: commits.is_suspect(),
            is_handing_over: is_transferring
                || last.is_some_and(|(_, began)| now.since(began) < self.settling_time()),
            ..measured.meter.own_report(now)
        };
        for id in self.measured_peers() {
            let is_receiver_chosen = choice == Some((id, self.term()));
            self.send(id, Named::Report(Report { is_receiver_chosen, ..report }).encode());
        }
    }

    pub(in crate::raft) fn report(&mut self, now: Instant, from: NodeId, report: Report) {
        let is_member = self.others().contains(&from);
        let is_chosen = report.is_receiver_chosen && self.leading().is_some();
        let Some(measured) = self.measured.as_mut().filter(|_| is_member) else { return };
        measured.meter.add_report(now, from, report);
        match report.baseline {
            Some(baseline) => measured.handover.baselines.insert(from, (baseline, now)),
            None => measured.handover.baselines.remove(&from),
        };
        if is_chosen {
            measured.handover.chosen_for = Some(self.hard_state.term);
        }
    }

    pub(in crate::raft) fn describe_speed(&self, now: Instant) -> Option<Speed> {
        let measured = self.measured.as_ref()?;
        let HandoverState { commits, disk, last, .. } = measured.handover;
        let meter = &measured.meter;
        let full_disk = meter.stays_full(now).then_some(Impairment::FullDisk);
        // Slowness that comes and goes matters only in a leader.
        let recurring = self.leading().and(commits.lasting(self.min_slow_periods()));
        Some(Speed {
            impairment: full_disk.or(disk.steady).or(commits.steady).or(recurring),
            can_others_commit: meter.can_others_commit(self.log.configuration()),
            handover: last.map(|(handover, _)| handover),
            remembers_trial: measured.handover.baseline().is_some(),
        })
    }
}
