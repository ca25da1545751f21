//! Rate limit for log lines that clients can cause, so that these cannot fill the disk.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Allows one line per interval and counts the lines that it suppresses.
#[derive(Debug)]
pub struct Seldom {
    every: Duration,
    last: Cell<Option<Instant>>,
    held_back: Cell<u64>,
}

impl Seldom {
    /// Allows at most one line in `every`.
    pub const fn new(every: Duration) -> Seldom {
        Seldom { every, last: Cell::new(None), held_back: Cell::new(0) }
    }

    /// Returns `None` if the line must be suppressed, or else the number of lines suppressed since
    /// the last one.
    pub fn speak(&self) -> Option<u64> {
        let now = Instant::now();
        if self.last.get().is_some_and(|last| now.duration_since(last) < self.every) {
            self.held_back.set(self.held_back.get() + 1);
            return None;
        }
        self.last.set(Some(now));
        Some(self.held_back.replace(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_most_one_line_is_allowed_per_interval() {
        let seldom = Seldom::new(Duration::from_secs(3600));
        assert_eq!(seldom.speak(), Some(0));
        assert_eq!(seldom.speak(), None);
        assert_eq!(seldom.speak(), None);
        let always = Seldom::new(Duration::ZERO);
        assert_eq!(always.speak(), Some(0));
        assert_eq!(always.speak(), Some(0));
    }
}
