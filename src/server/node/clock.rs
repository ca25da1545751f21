//! Clock of the node. It is the only source of time for the layers below, and faults can make it
//! wrong.
//!
//! There are two times. Consensus uses the *node's* time for elections, heartbeats and leases. The
//! *true* time applies to everything outside the node, such as the links: a node whose clock is
//! paused continues to receive messages.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;

use kvraft_chaos as chaos;
use kvraft_types::Instant;

/// Monotonic clock that starts at one second, so that moments before its origin can be represented.
/// All clones are the same clock.
#[derive(Clone, Debug)]
pub struct Clock {
    origin: tokio::time::Instant,
    /// Conversion from the true time to the node's time.
    skewed: Rc<Cell<chaos::SkewedClock>>,
}

const HEAD_START: Duration = Duration::from_secs(1);

impl Clock {
    /// Starts a clock that is correct.
    pub fn start() -> Clock {
        let start = Instant(HEAD_START);
        let skewed = Rc::new(Cell::new(chaos::SkewedClock::new(start, start)));
        Clock { origin: tokio::time::Instant::now(), skewed }
    }

    /// Returns the node's time, as used by the deterministic layers.
    pub fn now(&self) -> Instant {
        self.skewed.get().local(self.true_now())
    }

    /// Converts a moment of the node's time to tokio's clock.
    pub fn at(&self, instant: Instant) -> tokio::time::Instant {
        self.truly_at(self.skewed.get().world(instant))
    }

    /// Returns the true time.
    pub fn true_now(&self) -> Instant {
        Instant(self.uptime() + HEAD_START)
    }

    /// Converts a moment of the true time to tokio's clock.
    pub fn truly_at(&self, instant: Instant) -> tokio::time::Instant {
        self.origin + instant.0.saturating_sub(HEAD_START)
    }

    /// Returns the true time since the start.
    pub fn uptime(&self) -> Duration {
        self.origin.elapsed()
    }

    /// Makes the clock run at `rate`, and jump forward or back by the given numbers of
    /// milliseconds. A clock that was set back pauses for a while. If `set_back` is false, it
    /// continues at once.
    pub fn disturb(&self, rate: f64, jumps: &[i64], set_back: bool) {
        let now = self.true_now();
        let mut skewed = self.skewed.get();
        if !set_back {
            skewed.resume(now);
        }
        skewed.set_rate(now, rate);
        for jump in jumps {
            let by = Duration::from_millis(jump.unsigned_abs());
            match *jump > 0 {
                true => skewed.jump(now, by),
                false => skewed.set_back(now, by),
            }
        }
        self.skewed.set(skewed);
    }
}

/// Returns the time since an arbitrary fixed moment, for measurements.
pub fn monotonic_time() -> Duration {
    static ORIGIN: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
    ORIGIN.elapsed()
}
