//! Measurement of a leader's real commits, one batch of entries at a time.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use kvraft_types::{Instant, LogIndex};

/// Commits of one period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Commits {
    batches: u32,
    /// Size of the committed batches, and the time that they took together.
    pub bytes: u64,
    pub time: Duration,
    /// Age of the batch that is not committed at the end of the period, or zero.
    pub pending: Duration,
}

impl Commits {
    /// Returns the time that a commit takes, or zero if the leader had no work.
    pub fn latency(self) -> Duration {
        self.time.checked_div(self.batches).unwrap_or_default().max(self.pending)
    }
}

/// Entries that are being timed: all that were appended while the previous ones were.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Batch {
    last_index: LogIndex,
    bytes: u64,
    since: Instant,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct CommitTimer {
    timed: Option<Batch>,
    /// Size of the entries after that batch.
    untimed_bytes: u64,
    period: Commits,
}

impl CommitTimer {
    /// Follows a step of the leader, which has appended `bytes`.
    pub fn observe(&mut self, now: Instant, bytes: u64, last_index: LogIndex, commit: LogIndex) {
        self.untimed_bytes += bytes;
        if let Some(batch) = self.timed.take_if(|batch| batch.last_index <= commit) {
            self.period.batches += 1;
            self.period.bytes += batch.bytes;
            self.period.time += now.since(batch.since);
        }
        if self.timed.is_none() && last_index > commit {
            let bytes = std::mem::take(&mut self.untimed_bytes);
            self.timed = Some(Batch { last_index, bytes, since: now });
        }
    }

    pub fn end_period(&mut self, now: Instant) -> Commits {
        let pending = self.timed.map_or(Duration::ZERO, |batch| now.since(batch.since));
        Commits { pending, ..std::mem::take(&mut self.period) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_that_wait_behind_a_batch_are_timed_next() {
        let mut timer = CommitTimer::default();
        for (millis, bytes, last, commit) in [(0, 100, 2, 1), (5, 300, 3, 1), (10, 0, 3, 2)] {
            timer.observe(Instant::from_millis(millis), bytes, LogIndex(last), LogIndex(commit));
        }
        let first = timer.end_period(Instant::from_millis(40));
        assert_eq!((first.bytes, first.latency().as_millis()), (100, 30));
        timer.observe(Instant::from_millis(60), 0, LogIndex(3), LogIndex(3));
        let second = timer.end_period(Instant::from_millis(500));
        assert_eq!((second.bytes, second.latency().as_millis()), (300, 50));
        assert_eq!(timer.end_period(Instant::from_millis(900)), Commits::default());
    }
}
