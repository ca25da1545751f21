//! Rate limits: the token bucket, and a throttle for log lines that is built on it.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Token bucket that measures tokens by the time that it takes to replace them.
#[derive(Debug)]
pub struct TokenBucket {
    capacity: Duration,
    last_taken: Cell<Option<Instant>>,
    /// Time from `last_taken` until the bucket is full again. An `Instant` could overflow.
    full_in: Cell<Duration>,
}

impl TokenBucket {
    pub const fn full(capacity: Duration) -> TokenBucket {
        TokenBucket { capacity, last_taken: Cell::new(None), full_in: Cell::new(Duration::ZERO) }
    }

    /// Returns the time until the bucket holds `cost`.
    pub fn time_until(&self, now: Instant, cost: Duration) -> Duration {
        self.missing(now).saturating_sub(self.capacity.saturating_sub(cost))
    }

    /// Takes `cost`, and goes into debt if the bucket holds less.
    pub fn take(&self, now: Instant, cost: Duration) {
        self.full_in.set(self.missing(now).saturating_add(cost));
        // Threads read the clock before they take a lock, so `now` may precede the last time.
        self.last_taken.update(|last| last.max(Some(now)));
    }

    fn missing(&self, now: Instant) -> Duration {
        self.full_in.get().saturating_sub(now - self.last_taken.get().unwrap_or(now))
    }
}

/// Limits log lines, so that clients cannot fill the disk, and counts those that it suppresses.
#[derive(Debug)]
pub struct LogThrottle {
    bucket: TokenBucket,
    interval: Duration,
    suppressed: Cell<u64>,
}

/// Returns a throttle that allows `burst` lines at once, and one more per `interval`.
pub const fn throttle_with_burst(burst: u32, interval: Duration) -> LogThrottle {
    let bucket = TokenBucket::full(interval.saturating_mul(burst));
    LogThrottle { bucket, interval, suppressed: Cell::new(0) }
}

/// Like [`LogThrottle::allow`], at a given time.
pub fn allow_at(throttle: &LogThrottle, now: Instant) -> Option<u64> {
    if !throttle.bucket.time_until(now, throttle.interval).is_zero() {
        throttle.suppressed.update(|count| count + 1);
        return None;
    }
    throttle.bucket.take(now, throttle.interval);
    Some(throttle.suppressed.take())
}

impl LogThrottle {
    /// Allows at most one line in `interval`.
    pub const fn new(interval: Duration) -> LogThrottle {
        throttle_with_burst(1, interval)
    }

    /// Returns `None` if the line must be suppressed, or else the number of lines suppressed since
    /// the last one.
    pub fn allow(&self) -> Option<u64> {
        allow_at(self, Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowed_line_reports_how_many_were_suppressed() {
        let (throttle, start) = (LogThrottle::new(Duration::from_secs(5)), Instant::now());
        let at = |seconds| allow_at(&throttle, start + Duration::from_secs(seconds));
        assert_eq!([0, 1, 4, 5].map(at), [Some(0), None, None, Some(2)]);
        assert_eq!([60, 60, 65].map(at), [Some(0), None, Some(1)], "silence saves no tokens");
    }

    #[test]
    fn at_most_one_line_is_allowed_per_interval() {
        let throttle = LogThrottle::new(Duration::MAX);
        assert_eq!(throttle.allow(), Some(0));
        assert_eq!(throttle.allow(), None);
        assert_eq!(throttle.allow(), None);
        let always = LogThrottle::new(Duration::ZERO);
        assert_eq!(always.allow(), Some(0));
        assert_eq!(always.allow(), Some(0));
    }
}
