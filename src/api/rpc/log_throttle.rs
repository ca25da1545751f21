//! Rate limit for log lines that clients can cause, so that these cannot fill the disk.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Allows one line per interval and counts the lines that it suppresses.
#[derive(Debug)]
pub struct LogThrottle {
    interval: Duration,
    last: Cell<Option<Instant>>,
    suppressed: Cell<u64>,
}

impl LogThrottle {
    /// Allows at most one line in `interval`.
    pub const fn new(interval: Duration) -> LogThrottle {
        LogThrottle { interval, last: Cell::new(None), suppressed: Cell::new(0) }
    }

    /// Returns `None` if the line must be suppressed, or else the number of lines suppressed since
    /// the last one.
    pub fn allow(&self) -> Option<u64> {
        let now = Instant::now();
        if self.last.get().is_some_and(|last| now.duration_since(last) < self.interval) {
            self.suppressed.set(self.suppressed.get() + 1);
            return None;
        }
        self.last.set(Some(now));
        Some(self.suppressed.replace(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_most_one_line_is_allowed_per_interval() {
        let throttle = LogThrottle::new(Duration::from_secs(3600));
        assert_eq!(throttle.allow(), Some(0));
        assert_eq!(throttle.allow(), None);
        assert_eq!(throttle.allow(), None);
        let always = LogThrottle::new(Duration::ZERO);
        assert_eq!(always.allow(), Some(0));
        assert_eq!(always.allow(), Some(0));
    }
}
