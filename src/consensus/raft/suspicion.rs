//! Filters that let only large and lasting differences cause a [handover](super::handover).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::speed::Impairment;
use kvraft_types::Instant;

const FACTOR: u32 = 2;

/// Difference that the scheduler of a busy machine can cause by itself.
const MARGIN: Duration = Duration::from_millis(15);

/// Level at which a suspicion is confirmed. Each bad period adds one.
const CONFIRMED: u32 = 5;

/// Number of levels that a good period takes away.
const RELIEF: u32 = 2;

/// Number of election timeouts for which a leader must be slow before its first handover.
const WAIT_TIMEOUTS: u32 = 10;

/// Number of times that this wait can double.
const MAX_DOUBLINGS: u32 = 8;

/// Number of waits without a handover after which the wait is as short as at first.
const RESET_WAITS: u32 = 20;

pub(super) fn is_much_longer(time: Duration, than: Duration) -> bool {
    time > than.saturating_mul(FACTOR).saturating_add(MARGIN)
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Suspicion {
    pub level: u32,
    /// Time at which the level last rose from zero.
    pub since: Instant,
    /// Latest finding, from the confirmation until the level is zero again.
    pub confirmed: Option<Impairment>,
}

impl Suspicion {
    /// Takes the finding of a period.
    pub fn observe(&mut self, now: Instant, finding: Option<Impairment>) {
        if finding.is_none() {
            self.level = self.level.saturating_sub(RELIEF);
            self.confirmed.take_if(|_| self.level == 0);
            return;
        }
        if self.level == 0 {
            self.since = now;
        }
        self.level = CONFIRMED.min(self.level + 1);
        if self.level == CONFIRMED {
            self.confirmed = finding;
        }
    }
}

/// Wait before a server's next handover. `timeout` is the configured election timeout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Backoff {
    /// Time of the last handover.
    pub last: Instant,
    doublings: u32,
}

impl Backoff {
    pub fn allows(self, now: Instant, slow_since: Instant, timeout: Duration) -> bool {
        now.since(slow_since.max(self.last)) >= self.at(now, timeout).wait(timeout)
    }

    pub fn record(&mut self, now: Instant, timeout: Duration) {
        let doublings = MAX_DOUBLINGS.min(self.at(now, timeout).doublings + 1);
        *self = Backoff { last: now, doublings };
    }

    fn wait(self, timeout: Duration) -> Duration {
        timeout.saturating_mul(WAIT_TIMEOUTS << self.doublings)
    }

    fn at(self, now: Instant, timeout: Duration) -> Backoff {
        let has_expired = now.since(self.last) / RESET_WAITS >= self.wait(timeout);
        if has_expired { Backoff::default() } else { self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes `x` for a bad period, and returns `!` for each period with a confirmed suspicion.
    fn confirmations(periods: &str) -> String {
        let mut suspicion = Suspicion::default();
        let observe = |period| {
            suspicion.observe(Instant::default(), (period == 'x').then_some(Impairment::FullDisk));
            if suspicion.confirmed.is_some() { '!' } else { '.' }
        };
        periods.chars().map(observe).collect()
    }

    #[test]
    fn single_periods_neither_confirm_a_suspicion_nor_end_it() {
        assert_eq!(confirmations("xx.xx.xx.xxxx."), "..............");
        assert_eq!(confirmations("xxxxx.xxxx...x"), "....!!!!!!!!..");
    }
}
