//! A shorter timeout for proposers that have been slow. This rule affects only speed.
//!
//! # Problem
//! A liar votes, so it does not count as silent. But it proposes nothing, or just before the
//! timeout. Each round then takes a whole timeout, although the other views take a millisecond.
//!
//! # Rule
//! A node measures how long each proposer's views take. The *pace* is the average of the slowest
//! proposer after leaving out `f`, so liars cannot raise it. A proposer whose view took more than
//! half a timeout, or was nullified, becomes a suspect for its next 64 turns. A suspect gets only
//! twice the pace. If it is honest, that is usually enough.
//!
//! # What can go wrong
//! 1. The network fails for a while, and all honest proposers become suspects.
//! 2. The liar's empty blocks are fast, and all other blocks miss their short timeout.
//! 3. Blocks are finalized, but never a client's request.
//!
//! So the short timeout applies only in the two views after a finalized one. At some place in the
//! rotation, three honest proposers follow each other, and the third has the whole timeout.
//!
//! # Scripts
//! `a_slow_proposer_gets_less_time`.

use std::collections::BTreeMap;
use std::time::Duration;

use kvraft_types::{Instant, NodeId};
use serde::{Deserialize, Serialize};

use crate::{Simplex, View};

/// Number of fast turns after which a proposer is no longer a suspect.
const SUSPECT_TURNS: u8 = 64;

/// Time that a suspect has in addition to twice the pace, because timers are no more precise.
const MARGIN: Duration = Duration::from_millis(1);

/// Durations of recent views.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct ProposerTimes {
    /// View whose timer runs, and the timer's start.
    timed: Option<(View, Instant)>,
    /// Moving average of each proposer's views that were not nullified.
    average: BTreeMap<NodeId, Duration>,
    /// Number of turns for which each proposer remains a suspect.
    suspects: BTreeMap<NodeId, u8>,
    /// Number of each proposer's views that this node has left with a nullification.
    missed: BTreeMap<NodeId, u64>,
}

impl ProposerTimes {
    pub fn count_missed_turn(&mut self, proposer: NodeId) {
        *self.missed.entry(proposer).or_default() += 1;
    }

    pub fn missed_turns(&self, proposer: NodeId) -> u64 {
        self.missed.get(&proposer).copied().unwrap_or_default()
    }
}

impl Simplex {
    /// Records the duration of the view that has just ended, if its timer ran.
    pub(crate) fn time_proposers(&mut self, now: Instant) {
        let running = self.timer.since.map(|since| (self.view, since));
        let times = &mut self.proposer_times;
        let timed = std::mem::replace(&mut times.timed, running);
        let Some((view, since)) = timed.filter(|(view, _)| view.next() == self.view) else {
            return;
        };
        let (proposer, took) = (self.voters.proposer(view), now.since(since));
        let is_nullified = self.certificates.nullifications.contains_key(&view);
        if !is_nullified {
            let average = times.average.entry(proposer).or_insert(took);
            *average = (*average * 7 + took) / 8;
        }
        let is_slow = is_nullified || took > self.config.election_timeout.start / 2;
        let turns = times.suspects.entry(proposer).or_default();
        *turns = if is_slow { SUSPECT_TURNS } else { turns.saturating_sub(1) };
    }

    /// Returns the timeout of the current view if its proposer is a suspect.
    pub(crate) fn suspect_timeout(&self) -> Option<Duration> {
        let (ProposerTimes { average, suspects, .. }, proposer) =
            (&self.proposer_times, self.proposer());
        if *suspects.get(&proposer)? == 0 || proposer == self.id() || self.failed_views() > 0 {
            return None;
        }
        let of = |id| average.get(&id).copied().unwrap_or(Duration::MAX);
        let mut averages: Vec<_> = self.voters.iter().map(of).collect();
        averages.sort_unstable();
        let pace = averages[self.voters.quorum() - 1];
        Some(pace.saturating_mul(2).saturating_add(MARGIN).min(self.timeout()))
    }
}
