//! Raft's side of [`adaptive`](super::adaptive): it passes observations in, and carries decisions
//! out. A first reading can skip this file. With fixed timeouts, a server only answers pings.

use std::time::Duration;

use super::adaptive::report::Report;
use super::adaptive::{Adaptive, Decision, View};
use super::message::Message;
use super::ping::Ping;
use super::state::Raft;
use crate::{Configuration, Consensus};
use kvraft_types::known_bugs::PeerBug;
use kvraft_types::{Instant, NodeId};

impl Raft {
    /// Returns the time by which `timeout`, a configured wait for a leader, has grown.
    pub(super) fn growth_of(&self, timeout: Duration) -> Duration {
        self.adaptive.growth(self.known_leader(), timeout)
    }

    /// Returns the longest election timeout of the group, as a leader or a candidate sees it.
    pub(super) fn longest_election_timeout(&self) -> Duration {
        self.config.election_timeout.end + self.growth_of(self.config.election_timeout.end)
    }

    pub(super) fn view<'a>(&self, now: Instant, group: &'a Configuration) -> View<'a> {
        View {
            now,
            id: self.id(),
            group,
            term: self.term(),
            leader: self.leader(),
            leads_since: self.leading().map(|leader| leader.since),
            is_transferring: self.leading().is_some_and(|leader| leader.transfer.is_some()),
            may_campaign: self.may_campaign(),
            election_timeout: self.longest_election_timeout(),
        }
    }

    /// Shows `adaptive` this server's state, and carries out the decisions that `observe` returns.
    fn decide(
        &mut self,
        now: Instant,
        observe: impl FnOnce(&mut Adaptive, &View) -> Vec<Decision>,
    ) {
        if !self.adaptive.is_enabled {
            return;
        }
        let view = self.view(now, self.log.configuration());
        let ping = Ping { incarnation: self.forwarded_reads.incarnation(), sent: now };
        for decision in observe(&mut self.adaptive, &view) {
            match decision {
                Decision::Ping(to) => self.send(to, Message::Ping(ping)),
                Decision::Report(to, report) => self.send(to, Message::Report(Box::new(report))),
                Decision::HandOver { to, drain } => {
                    self.begin_transfer(now, None, to, self.config.election_timeout.end + drain);
                }
            }
        }
    }

    pub(super) fn next_measurement(&self) -> Option<Instant> {
        let is_electing = self.leader().is_none() && self.may_campaign();
        self.adaptive.is_enabled.then(|| self.adaptive.meter.deadline(is_electing))
    }

    /// Sends the pings, reports and checks that are due, and begins a handover.
    pub(super) fn measure(&mut self, now: Instant) {
        if self.next_measurement().is_some_and(|due| now >= due) {
            let may_hand_over = self.leading().is_some_and(|leader| leader.transfer.is_none())
                && !self.config.bugs.is(PeerBug::SlowLeaderStays);
            let successor = if may_hand_over { self.best_successor(now) } else { None };
            self.decide(now, |adaptive, view| adaptive.tick(view, successor));
        }
        if self.leading().is_some_and(|leader| now >= leader.heartbeat_due) {
            self.check_for_losses(now);
        }
    }

    /// Times the writes and the commits that a step has begun or ended.
    pub(super) fn time_step(&mut self, now: Instant) {
        let leads = self.leading().is_some();
        let meter = &mut self.adaptive.meter;
        meter.note_writes(now, self.durability.asked.0, self.durability.done.0);
        if leads {
            let appended = self.draft.iter().flat_map(|draft| &draft.entries);
            let bytes = appended.map(|entry| entry.size() as u64).sum();
            meter.note_commits(now, bytes, self.log.last_index().0, self.commit_index.0);
        } else {
            meter.stop_timing_commits();
        }
        if meter.is_lossy {
            self.check_for_losses(now);
        }
    }

    pub(super) fn disk_changed(&mut self, now: Instant, is_full: bool) {
        let full_since = &mut self.adaptive.meter.full_since;
        *full_since = is_full.then(|| full_since.unwrap_or(now));
    }

    pub(super) fn send_pings(&mut self, now: Instant) {
        self.decide(now, Adaptive::ping_all);
    }

    pub(super) fn ping(&mut self, now: Instant, from: NodeId, ping: Ping) {
        let sync = self.adaptive.meter.sync_time(now);
        self.send(from, Message::PingReply { ping, sync });
    }

    pub(super) fn ping_reply(&mut self, now: Instant, from: NodeId, ping: Ping, sync: Duration) {
        // The time in a ping from before a restart has no meaning.
        let is_own = ping.incarnation == self.forwarded_reads.incarnation();
        if self.adaptive.is_enabled && is_own && self.others().contains(&from) {
            let view = self.view(now, self.log.configuration());
            self.adaptive.note_answer(&view, from, ping.sent, sync);
        }
    }

    pub(super) fn report(&mut self, now: Instant, from: NodeId, report: Report) {
        if self.adaptive.is_enabled && self.others().contains(&from) {
            let view = self.view(now, self.log.configuration());
            self.adaptive.note_report(&view, from, report);
        }
    }
}
