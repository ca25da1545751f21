//! The judgement of a [handover](super::handover) by its result. The old leader makes it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::suspicion::{Suspicion, is_much_longer};
use crate::speed::Impairment;
use kvraft_types::Instant;

/// Number of periods in which the successor is elected, and its reports still describe that.
const SETTLING_PERIODS: u32 = 4;

/// Number of periods after which the result is final. They must span a pause in recurring slowness.
const TRIAL_PERIODS: u32 = 24;

/// Time for which the cluster remembers a handover that has not helped.
pub(super) const MEMORY: Duration = Duration::from_secs(600);

/// Speed of a slow leader.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Baseline {
    pub commit: Duration,
    /// Bytes that it commits in a second in which it has work; `None` until a commit has ended.
    pub throughput: Option<u64>,
}

impl Baseline {
    pub(super) fn worst(self, other: Baseline) -> Baseline {
        let throughput = self.throughput.into_iter().chain(other.throughput).min();
        Baseline { commit: self.commit.max(other.commit), throughput }
    }

    /// True if no change of the load explains the difference. More load lengthens each commit,
    /// because entries queue up, and less load lowers the throughput. Only slowness does both.
    pub(super) fn is_much_worse_than(self, other: Baseline) -> bool {
        let throughputs = self.throughput.zip(other.throughput);
        is_much_longer(self.commit, other.commit)
            && throughputs.is_some_and(|(own, other)| own < other / 2)
    }
}

/// Handover that has not proved right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Trial {
    began: Instant,
    /// Commit time with which this server has given up.
    commit: Duration,
    /// Its worst speed before that.
    pub baseline: Baseline,
    /// Number of periods since the transfer has ended.
    periods: u32,
    was_successor_slow: bool,
    as_follower: Suspicion,
}

impl Trial {
    pub fn new(now: Instant, commit: Duration, baseline: Baseline) -> Trial {
        let as_follower = Suspicion::default();
        Trial { began: now, commit, baseline, periods: 0, was_successor_slow: false, as_follower }
    }

    /// Takes this server's finding as a follower, and the commit time that its leader reports.
    pub fn observe(&mut self, finding: Option<Impairment>, leader_commit: Option<Duration>) {
        if self.periods == TRIAL_PERIODS {
            return;
        }
        self.periods += 1;
        let is_leader_faster = leader_commit.is_some_and(|time| is_much_longer(self.commit, time));
        self.as_follower.observe(finding.filter(|_| is_leader_faster));
        if self.periods > SETTLING_PERIODS && !is_leader_faster {
            self.was_successor_slow = true;
            // Under irregular slowness, the few periods before the handover understate the worst.
            self.baseline.commit = self.baseline.commit.max(leader_commit.unwrap_or_default());
        }
    }

    /// True if the handover has proved right, or is too old to matter.
    pub fn can_be_forgotten(self, now: Instant) -> bool {
        // A server that stays slow without the leader's work is the cause, so the trial ends early.
        let was_sick = self.as_follower.steady.is_some();
        let has_helped = self.periods == TRIAL_PERIODS && !self.was_successor_slow;
        was_sick || has_helped || now.since(self.began) >= MEMORY
    }
}
