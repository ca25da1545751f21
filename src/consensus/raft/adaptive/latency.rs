//! Estimates of round trips and disk writes, for the [timeouts](super::timeouts).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use kvraft_types::{Instant, WriteId};

/// Time that a request to another server takes, if that server must write before it responds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Latency {
    pub round_trip: Duration,
    pub sync: Duration,
}

impl Latency {
    pub fn total(self) -> Duration {
        self.round_trip.saturating_add(self.sync)
    }
}

/// Share by which an estimate shrinks with each lower sample: the gain of RFC 6298 §2.3.
const DECAY: u32 = 8;

/// Factor by which an estimate may exceed the latest sample.
const MAX_EXCESS: u32 = 4;

/// Returns the estimate that follows `estimate` after a `sample`.
///
/// It rises to a higher sample at once, because a timeout that is too short stops the group. It
/// falls slowly while the samples vary, so that it stays near their maximum. One much lower sample
/// shows that the slowness has ended, and takes the estimate down with it.
pub(super) fn next_estimate(estimate: Duration, sample: Duration) -> Duration {
    (estimate - estimate / DECAY).clamp(sample, sample.saturating_mul(MAX_EXCESS))
}

/// Measurement of the server's own disk, one write at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct SyncTimer {
    /// Write that is being timed, and its start.
    pending: Option<(WriteId, Instant)>,
    estimate: Duration,
    measured_at: Instant,
}

impl SyncTimer {
    /// Begins to time the write `seq`, unless an earlier one is being timed.
    pub fn begin(&mut self, now: Instant, seq: WriteId) {
        self.pending.get_or_insert((seq, now));
    }

    /// Handles the completion of all writes up to `seq`. Returns the time that the timed one took.
    pub fn persisted(&mut self, now: Instant, seq: WriteId) -> Option<Duration> {
        let (_, since) = self.pending.take_if(|(timed, _)| *timed <= seq)?;
        self.estimate = next_estimate(self.estimate, now.since(since));
        self.measured_at = now;
        Some(now.since(since))
    }

    /// Returns the age of the write that is being timed, or zero.
    pub fn pending_for(&self, now: Instant) -> Duration {
        self.pending.map_or(Duration::ZERO, |(_, since)| now.since(since))
    }

    /// Gives up the measurement in progress.
    pub fn cancel(&mut self) {
        self.pending = None;
    }

    /// Drops an estimate that is older than `lifetime`. An idle server has no write that could
    /// show that its disk is fast again.
    pub fn expire(&mut self, now: Instant, lifetime: Duration) {
        if now.since(self.measured_at) > lifetime {
            self.estimate = Duration::ZERO;
        }
    }

    /// Returns the time that a write takes. A disk loses no request, so a write that is still
    /// pending counts with its age.
    pub fn estimate(&self, now: Instant) -> Duration {
        self.estimate.max(self.pending_for(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn an_estimate_rises_at_once_and_falls_slowly_until_a_sample_is_much_lower() {
        assert_eq!(next_estimate(ms(1), ms(800)), ms(800));
        assert_eq!(next_estimate(ms(800), ms(400)), ms(700));
        assert_eq!(next_estimate(ms(800), ms(750)), ms(750));
        assert_eq!(next_estimate(ms(800), ms(1)), ms(4));
    }

    #[test]
    fn a_write_counts_while_it_is_pending_and_for_a_while_after() {
        let at = Instant::from_millis;
        let mut timer = SyncTimer::default();
        timer.begin(at(100), WriteId(2));
        timer.begin(at(200), WriteId(3));
        timer.persisted(at(250), WriteId(1));
        assert_eq!(timer.estimate(at(300)), ms(200));
        timer.persisted(at(500), WriteId(2));
        timer.expire(at(1_500), ms(1_000));
        assert_eq!(timer.estimate(at(1_500)), ms(400));
        timer.expire(at(1_501), ms(1_000));
        assert_eq!(timer.estimate(at(1_501)), Duration::ZERO);
    }
}
