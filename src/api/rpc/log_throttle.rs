//! Rate limit for log lines that clients can cause, so that these cannot fill the disk.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use crate::observe::log::TokenBucket;

/// Allows one line per interval and counts the lines that it suppresses.
#[derive(Debug)]
pub struct LogThrottle {
    bucket: RefCell<TokenBucket>,
}

impl LogThrottle {
    /// Allows at most one line in `interval`.
    pub const fn new(interval: Duration) -> LogThrottle {
        LogThrottle { bucket: RefCell::new(TokenBucket::new(1, interval)) }
    }

    /// Returns `None` if the line must be suppressed, or else the number of lines suppressed since
    /// the last one.
    pub fn allow(&self) -> Option<u64> {
        self.allow_at(Instant::now())
    }

    fn allow_at(&self, now: Instant) -> Option<u64> {
        self.bucket.borrow_mut().acquire(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowed_line_reports_how_many_were_suppressed() {
        let (throttle, start) = (LogThrottle::new(Duration::from_secs(5)), Instant::now());
        let at = |seconds| throttle.allow_at(start + Duration::from_secs(seconds));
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
