//! Handover: a slow leader makes way for a faster server.
//!
//! # Problem
//! A minority of slow followers does not slow a group (§2), but a slow leader does: every command
//! passes its links and its CPU. A leader with a full disk stops all writes. As long as its
//! heartbeats arrive, no follower begins an election.
//!
//! # Rule
//! Every voter measures its **commit time**: how long a quorum would need to store its entries, if
//! it led. The time includes round trips, lost messages, disks, and pauses of the own process. The
//! voters report it to each other once in a *period* of about nine heartbeats.
//!
//! A leader [transfers](super::transfer) its leadership if another voter could commit, and either
//!
//! - its own commit time has been over twice as long, plus 15 ms, for five periods and ten election
//!   timeouts, or
//! - its own disk has been full for two periods, and a quorum has space.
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
//! - A leader is slow *because* it leads: its probes wait behind its entries. So it first takes
//!   from its commit time the share for which the same traffic could keep the other voter busy.
//!   And no period counts against it while a large message is on its way.
//! - That excuses a sick leader with much traffic. So a leader whose every probe is slow holds its
//!   entries back for five round trips, and hands over if the probes stay slow.
//! - Some other cause follows the leadership. So a server waits twice as long before each further
//!   handover, and prefers a successor that has not been slow lately.
//! - An operator wants a slow server to lead, perhaps because the clients are near it. So a server
//!   that was already slow when an operator chose it stays, unless it cannot write. The rule
//!   applies again once it has recovered.
//! - The leader's links are too slow to bring the successor up to date. So it steps down when the
//!   transfer times out. The others have all committed entries.
//!
//! # Details
//! **Safety does not depend on this chapter**, which only decides when to begin a transfer.
//!
//! **A slow disk alone moves no leader**, because the followers form a quorum without it.
//!
//! **The rule is off** with fixed [timeouts](super::timeouts). Reports are ordinary inputs, so a
//! recording replays them.
//!
//! # Tests
//! `tests/deterministic/replica/handover.rs` tests the points above. `kvctl sim --bug
//! slow-leader-stays` shows a group without the rule.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::commit_time::{MAX_PERIOD_HEARTBEATS, Period};
use super::idle_test::IdleTest;
use super::link_meter::transmission_time;
use super::report::Report;
use super::state::{Raft, RoleState};
use super::suspicion::{Backoff, Suspicion, is_much_longer};
use crate::speed::{Handover, Impairment, Speed};
use kvraft_known_bugs::PeerBug;
use kvraft_types::{Instant, NodeId, Term};

/// A server's judgement of itself, and its past handovers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct HandoverState {
    commits: Suspicion,
    /// Delay that no probe escapes, whether or not this server's traffic could explain it.
    steady_delay: Suspicion,
    disk: Suspicion,
    last: Option<Handover>,
    backoff: Backoff,
    pub test: Option<IdleTest>,
    pub test_backoff: Backoff,
    /// Successor that an operator has named, and the term that it is to lead.
    choice: Option<(NodeId, Term)>,
    /// Term that this server leads by an operator's choice.
    chosen_for: Option<Term>,
    /// True if this server has been slow ever since its election.
    was_elected_slow: bool,
}

impl HandoverState {
    pub fn is_suspect(&self) -> bool {
        self.commits.level > 0 || self.steady_delay.level > 0
    }
}

/// Step that is due after a period.
enum Decision {
    HandOver(Handover),
    TestFirst(Handover),
}

/// Compares the commit time of a period with that of the `other` voter.
fn slow_commits(period: Period, other: Report) -> Option<Impairment> {
    let (own, best) = period.commit.zip(other.commit)?;
    let idle = period.length.saturating_sub(transmission_time(period.bytes, other.round_trip));
    let idle_percent = (idle.as_micros() * 100).checked_div(period.length.as_micros())?;
    let without_load = own / 100 * idle_percent as u32;
    is_much_longer(without_load, best).then_some(Impairment::SlowCommits { own, best })
}

fn steady_delay(period: Period, other: Report) -> Option<Impairment> {
    let (own, best) = period.min_commit.zip(other.commit)?;
    is_much_longer(own, best).then_some(Impairment::SlowCommits { own, best })
}

fn slow_disk(period: Period, other: Report) -> Option<Impairment> {
    let (own, best) = period.disk.zip(other.commit)?;
    is_much_longer(own, best).then_some(Impairment::SlowDisk { own, best })
}

/// The decision.
impl Raft {
    /// Compares this server with the best other voter, reports the result, and hands over if the
    /// rule says so. Called after each period.
    pub(super) fn compare_with_peers(&mut self, now: Instant) {
        let is_voter = self.may_campaign();
        let is_delivering = self.is_delivering_large_message(now);
        // All followers receive the same entries, so these explain no steady difference.
        let has_usual_traffic = self.leading().is_none() && self.receiving.is_none();
        let tenure = self.leading().map_or(Duration::ZERO, |leader| now.since(leader.since));
        let Some(measured) = &mut self.measured else { return };
        let period = measured.meter.last;
        let best = measured.meter.best_report(&self.log.configuration().voters);
        let best = best.filter(|_| is_voter);
        let state = &mut measured.handover;
        let finding = best.and_then(|best| slow_commits(period, best)).filter(|_| !is_delivering);
        let delay = best.and_then(|best| steady_delay(period, best));
        state.commits.observe(now, finding.or(delay.filter(|_| has_usual_traffic)));
        state.steady_delay.observe(now, delay);
        state.disk.observe(now, best.and_then(|best| slow_disk(period, best)));
        if tenure > period.length && best.is_some() && !state.is_suspect() {
            state.was_elected_slow = false;
        }
        match self.decide(now) {
            Some(Decision::HandOver(handover)) => self.begin_handover(now, handover),
            Some(Decision::TestFirst(handover)) => {
                self.begin_idle_test(now, handover);
                self.send_reports(now);
            }
            None => self.send_reports(now),
        }
    }

    fn is_delivering_large_message(&mut self, now: Instant) -> bool {
        let Raft { role: RoleState::Leader(leader), measured: Some(measured), .. } = self else {
            return false;
        };
        leader.progress.iter().any(|(id, progress)| {
            let responds = measured.meter.lasting_silence(now, *id).is_none();
            let link = measured.meter.links.get_mut(id).filter(|_| responds);
            link.is_some_and(|link| link.traffic.is_delivering(now, progress.match_index))
        })
    }

    fn decide(&self, now: Instant) -> Option<Decision> {
        let measured = self.measured.as_ref()?;
        let leader = self.leading().filter(|leader| leader.transfer.is_none())?;
        if self.config.bugs.has_peer(PeerBug::SlowLeaderStays) {
            return None;
        }
        let to = self.best_successor(now)?;
        let successor = measured.meter.report_of(to).filter(|it| it.commit.is_some())?;
        let handover = |cause| Handover { term: self.term(), to, cause };
        let meter = &measured.meter;
        // A full server cannot store its vote. If the successor needed it, even reads would stop.
        if meter.stays_full(now) && meter.can_others_commit(self.log.configuration()) {
            return Some(Decision::HandOver(handover(Impairment::FullDisk)));
        }

        let state = &measured.handover;
        let is_wanted = state.was_elected_slow && state.chosen_for == Some(self.term());
        if is_wanted || successor.is_suspect || now.since(leader.since) < self.settling_time() {
            return None;
        }
        let has_lasted = |suspicion: Suspicion, backoff: Backoff| {
            suspicion.confirmed.is_some()
                && backoff.allows(now, suspicion.since, self.config.election_timeout.start)
        };
        if has_lasted(state.commits, state.backoff)
            && let Some(cause) = slow_commits(meter.last, successor)
        {
            return Some(Decision::HandOver(handover(cause)));
        }
        let cause = steady_delay(meter.last, successor)?;
        let is_test_due = has_lasted(state.steady_delay, state.backoff)
            && has_lasted(state.steady_delay, state.test_backoff)
            && self.idle_test(now).is_none();
        is_test_due.then(|| Decision::TestFirst(handover(cause)))
    }

    pub(super) fn begin_handover(&mut self, now: Instant, handover: Handover) {
        let Some(measured) = &mut self.measured else { return };
        measured.handover.backoff.record(now, self.config.election_timeout.start);
        measured.handover.last = Some(handover);
        measured.handover.test = None;
        measured.handover.test_backoff = Backoff::default();
        self.send_reports(now);
        self.begin_transfer(now, None, handover.to);
    }

    /// Steps down after a handover has timed out, and lets the others campaign first.
    pub(super) fn resign(&mut self, now: Instant) {
        self.leave(now);
        if let RoleState::Follower { deadline, .. } = &mut self.role {
            *deadline = *deadline + self.config.election_timeout.end;
        }
    }

    /// Notes the successor that an operator has named, if any.
    pub(super) fn note_choice(&mut self, successor: Option<NodeId>) {
        if let Some(measured) = &mut self.measured {
            measured.handover.choice = successor.map(|id| (id, self.hard_state.term.next()));
        }
    }

    /// Notes whether a new leader is slow already. The probes of its election show a delay that has
    /// only just begun.
    pub(super) fn note_speed_at_election(&mut self, now: Instant) {
        let Some(measured) = &mut self.measured else { return };
        let group = self.log.configuration();
        let meter = &measured.meter;
        let own = meter.commit_time(now, group, meter.last.disk, |it| it.latest);
        let best = meter.best_report(&group.voters).and_then(|it| it.commit);
        measured.handover.was_elected_slow = measured.handover.commits.level > 1
            || own.is_some_and(|own| is_much_longer(own, best.unwrap_or_default()));
    }

    /// Removes the candidates for a transfer that would serve much worse than another. A candidate
    /// also needs its own disk, for the election.
    pub(super) fn keep_fastest(&self, now: Instant, candidates: &mut Vec<NodeId>) {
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
        prefer(candidates, |id| !is_much_longer(time(id), best));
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
        let HandoverState { commits, last, backoff, choice, .. } = measured.handover;
        let report = Report {
            is_suspect: commits.level > 0,
            is_handing_over: last.is_some() && now.since(backoff.last) < self.settling_time(),
            ..measured.meter.own_report()
        };
        for id in self.measured_peers() {
            let is_receiver_chosen = choice == Some((id, self.term()));
            self.send(id, Report { is_receiver_chosen, ..report }.into_message());
        }
    }

    /// Handles a peer's report, or the driver's about this server's disk.
    pub(super) fn receive_report(&mut self, now: Instant, from: NodeId, report: Report) {
        let is_member = self.others().contains(&from);
        let leads = self.leading().is_some();
        let Some(measured) = &mut self.measured else { return };
        if from == self.config.id {
            measured.meter.full_since = report.disk.is_none().then_some(now);
        } else if is_member {
            measured.meter.add_report(now, from, report);
            let term = Some(self.hard_state.term);
            if report.is_receiver_chosen && leads && measured.handover.chosen_for != term {
                measured.handover.chosen_for = term;
                measured.handover.backoff = Backoff::default();
            }
        }
    }

    pub(super) fn describe_speed(&self, now: Instant) -> Option<Speed> {
        let measured = self.measured.as_ref()?;
        let HandoverState { commits, disk, last, .. } = measured.handover;
        let meter = &measured.meter;
        // An older leader, which sends no reports, may not answer probes either.
        let leader = self.known_leader().filter(|id| meter.report_of(*id).is_some());
        let delay =
            |id| meter.lasting_silence(now, id).unwrap_or(measured.latency_of(id).round_trip);
        let full_disk = meter.stays_full(now).then_some(Impairment::FullDisk);
        Some(Speed {
            impairment: full_disk.or(disk.confirmed).or(commits.confirmed),
            can_others_commit: meter.can_others_commit(self.log.configuration()),
            leader_delay: leader.map_or(Duration::ZERO, delay),
            handover: last,
        })
    }
}
