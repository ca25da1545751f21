//! Filters that let only large and lasting differences cause a [handover](super::handover).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::speed::Impairment;

/// Difference that the scheduler of a busy machine can cause by itself.
pub(super) const MARGIN: Duration = Duration::from_millis(15);

/// Number of slow periods, with at most one other among them, that show steady slowness.
const STEADY: u32 = 5;

/// Number of slow periods in a row that no jitter explains.
const CONSTANT: u32 = 12;

/// Number of slow periods among the last 64 that show recurring slowness.
const RECURRING: u32 = 16;

/// Number of good periods in a row that end a suspicion.
const RECOVERY: u32 = 3;

/// True if the difference is worth another leader: it can cost clients a fifth of their requests.
pub(super) fn is_longer(time: Duration, than: Duration) -> bool {
    time > than.saturating_add(than / 4).saturating_add(MARGIN)
}

/// True if the difference is so large that the slower server counts as sick.
pub(super) fn is_much_longer(time: Duration, than: Duration) -> bool {
    time > than.saturating_mul(2).saturating_add(MARGIN)
}

/// Findings of the last 64 periods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Suspicion {
    /// One bit for each period, which is set if it was slow. The lowest bit is the latest period.
    history: u64,
    /// Latest finding, from the start of steady slowness until the recovery.
    pub steady: Option<Impairment>,
    /// Latest finding, until the recovery.
    pub recent: Option<Impairment>,
}

impl Suspicion {
    /// Takes the finding of a period.
    pub fn observe(&mut self, finding: Option<Impairment>) {
        self.history = self.history << 1 | u64::from(finding.is_some());
        if self.slow_among_last(RECOVERY) == 0 {
            self.steady = None;
            self.recent = None;
        } else if finding.is_some() {
            self.recent = finding;
            if self.steady.is_some() || self.slow_among_last(STEADY + 1) >= STEADY {
                self.steady = finding;
            }
        }
    }

    /// Returns the latest finding if the slowness is steady or recurring, and has taken at least
    /// `periods` in all.
    pub fn lasting(self, periods: u32) -> Option<Impairment> {
        let slow = self.history.count_ones();
        let is_confirmed = self.steady.is_some() || slow >= RECURRING;
        self.recent.filter(|_| is_confirmed && slow >= periods)
    }

    pub fn is_constant(self) -> bool {
        self.slow_among_last(CONSTANT) == CONSTANT
    }

    /// Returns the finding of the latest period.
    pub fn latest(self) -> Option<Impairment> {
        self.recent.filter(|_| self.slow_among_last(1) == 1)
    }

    /// True if the server has been slow lately, even if it is fast at the moment.
    pub fn is_suspect(self) -> bool {
        self.recent.is_some() || self.history.count_ones() >= STEADY
    }

    fn slow_among_last(self, periods: u32) -> u32 {
        (self.history & ((1 << periods) - 1)).count_ones()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes `x` for a slow period, and returns `!` for each period in which the slowness lasts.
    fn confirmations(periods: &str) -> String {
        let mut suspicion = Suspicion::default();
        let observe = |period| {
            suspicion.observe((period == 'x').then_some(Impairment::FullDisk));
            if suspicion.lasting(0).is_some() { '!' } else { '.' }
        };
        periods.chars().map(observe).collect()
    }

    #[test]
    fn single_periods_neither_confirm_a_suspicion_nor_end_it() {
        assert_eq!(confirmations("xx..xx..xxxx."), ".............");
        assert_eq!(confirmations("xxxxx.xxxx...x"), "....!!!!!!!!..");
    }

    #[test]
    fn short_slowness_counts_if_it_takes_a_quarter_of_the_time() {
        assert!(confirmations(&"xx......".repeat(8)).contains('!'));
        assert!(!confirmations(&"xx........".repeat(20)).contains('!'));
    }
}
