//! The idle test: a busy leader finds out whether its own entries make it slow.
//!
//! A queue of entries delays every probe, and so does a sick link, but only the link is a reason
//! for a [handover](super::handover). So the leader sends no entries for a few round trips, and
//! probes again after each answer. A queue empties, and the first quick answer ends the test. That
//! costs a healthy leader about one round trip.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::progress::State;
use super::state::Raft;
use super::suspicion::is_much_longer;
use crate::speed::{Handover, Impairment};
use kvraft_types::{Instant, NodeId};

/// Number of round trips in which the followers must acknowledge the entries that are under way.
const DRAINING_ROUNDS: u32 = 2;

/// Number of slow round trips, including those, after which the leader hands over.
const ROUNDS: u32 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct IdleTest {
    /// Handover that follows if the leader stays slow.
    handover: Handover,
    /// The successor's commit time.
    best: Duration,
    probed_at: Instant,
    rounds: u32,
    /// Time from which entries flow again even without an answer.
    deadline: Instant,
}

impl Raft {
    pub(super) fn begin_idle_test(&mut self, now: Instant, handover: Handover) {
        let Some(measured) = &mut self.measured else { return };
        let Impairment::SlowCommits { own, best } = handover.cause else { return };
        let deadline = now + own * ROUNDS * 2;
        let state = &mut measured.handover;
        state.test = Some(IdleTest { handover, best, probed_at: now, rounds: 0, deadline });
        state.test_backoff.record(now, self.config.election_timeout.start);
    }

    /// Returns the test that holds this leader's entries back, if any.
    pub(super) fn idle_test(&self, now: Instant) -> Option<IdleTest> {
        let test = self.measured.as_ref()?.handover.test?;
        let is_current = test.handover.term == self.term() && now < test.deadline;
        (is_current && self.leading()?.transfer.is_none()).then_some(test)
    }

    /// Continues a test after `from` has answered the probe of the time `sent`.
    pub(super) fn continue_idle_test(&mut self, now: Instant, from: NodeId, sent: Instant) {
        let Some(test) = self.idle_test(now).filter(|it| it.handover.to == from) else { return };
        // The time in a probe is rounded down to a microsecond.
        if sent.0.as_micros() < test.probed_at.0.as_micros() {
            return;
        }
        let rounds = test.rounds + 1;
        let is_suspect = is_much_longer(now.since(sent), test.best)
            && (rounds < DRAINING_ROUNDS || self.are_links_idle(now));
        let Some(measured) = &mut self.measured else { return };
        measured.handover.test = None;
        if !is_suspect {
            self.replicate(now);
        } else if rounds == ROUNDS {
            self.begin_handover(now, test.handover);
        } else {
            measured.handover.test = Some(IdleTest { probed_at: now, rounds, ..test });
            self.send_probes_to(now, [from].into());
        }
    }

    /// Returns true if all followers that respond have acknowledged everything that was sent.
    fn are_links_idle(&self, now: Instant) -> bool {
        let Some(leader) = self.leading() else { return false };
        leader.progress.iter().filter(|(id, _)| self.responds(now, **id)).all(|(_, it)| {
            matches!(it.state, State::Replicate(_)) && it.next_index == it.match_index.next()
        })
    }
}
