//! Periods in which nothing disturbed the cluster. Only in those must a lease end on time.

use std::ops::Range;

/// Nanoseconds after a disturbance in which the nodes may still catch up.
const AFTERMATH: u64 = 1_000_000_000;

/// Times are nanoseconds of the trial.
#[derive(Debug, Default)]
pub(crate) struct CalmPeriods {
    ended: Vec<Range<u64>>,
    current: Range<u64>,
}

impl CalmPeriods {
    /// Records a poll of the cluster, which covers the time since the last one.
    pub fn observe(&mut self, poll: Range<u64>, is_calm: bool) {
        if is_calm {
            self.current.end = poll.start;
        } else {
            let last = std::mem::replace(&mut self.current, poll.end + AFTERMATH..poll.end);
            self.ended.extend(Some(last).filter(|it| !it.is_empty()));
        }
    }

    pub fn is_calm_now(&self) -> bool {
        !self.current.is_empty()
    }

    pub fn all(&self) -> Vec<Range<u64>> {
        self.ended.iter().chain([&self.current]).filter(|it| !it.is_empty()).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_ends_at_the_last_calm_poll_and_begins_after_the_aftermath() {
        let mut periods = CalmPeriods::default();
        for (time, is_calm) in [(10, true), (20, true), (30, false), (40, true), (50, false)] {
            periods.observe(time..time + 1, is_calm);
        }
        assert!(!periods.is_calm_now());
        periods.observe(AFTERMATH + 90..AFTERMATH + 91, true);
        assert_eq!(periods.all(), [0..20, AFTERMATH + 51..AFTERMATH + 90]);
    }
}
