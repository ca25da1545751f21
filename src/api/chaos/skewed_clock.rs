//! Clock of a node: it has its own origin and its own rate, may jump ahead, and may pause.
//!
//! # Monotonic time
//!
//! A node measures monotonic time, which has no calendar. It can run fast or slow, and it can jump
//! ahead (`CLOCK_BOOTTIME` does so after a suspend), but the kernel never moves it back. A clock
//! that is *set back* therefore pauses until real time has caught up with it. For Raft, this
//! is the dangerous part of a clock that goes back: a leader whose clock pauses believes that
//! its lease is still valid.

use std::time::Duration;

use kvraft_types::Instant;

/// Minimum delay until a time that a stopped clock will never show.
const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// Converts reference time (`world`) into a node's time (`local`) and back.
#[derive(Clone, Copy, Debug)]
pub struct SkewedClock {
    /// Corresponding times since which the clock has run at this rate. If `world` is in the future,
    /// the clock pauses until then.
    world: Instant,
    local: Instant,
    rate: f64,
}

impl SkewedClock {
    /// Creates a clock that shows `local` at the reference time `world`.
    pub fn new(world: Instant, local: Instant) -> SkewedClock {
        SkewedClock { world, local, rate: 1.0 }
    }

    /// Returns the time that the clock shows.
    pub fn local(&self, world: Instant) -> Instant {
        let passed = world.since(self.world);
        let passed = if self.rate == 1.0 { passed } else { passed.mul_f64(self.rate) };
        self.local + passed
    }

    /// Returns the reference time at which the clock shows `local`.
    pub fn world(&self, local: Instant) -> Instant {
        let left = local.since(self.local);
        if self.rate == 1.0 {
            return self.world + left;
        }
        if self.rate * NEVER.as_secs_f64() < left.as_secs_f64() {
            return self.world + NEVER;
        }
        // A stopped clock already shows this time.
        if self.rate == 0.0 {
            return self.world;
        }
        // The additional nanosecond prevents rounding from making a deadline come too early again
        // and again.
        self.world + left.div_f64(self.rate) + Duration::from_nanos(1)
    }

    /// Sets the rate. With a rate of 0, the clock pauses.
    pub fn set_rate(&mut self, world: Instant, rate: f64) {
        let local = self.local(world);
        *self = SkewedClock { world: self.world.max(world), local, rate };
    }

    /// Moves the clock ahead.
    pub fn jump(&mut self, world: Instant, by: Duration) {
        let local = self.local(world) + by;
        *self = SkewedClock { world: self.world.max(world), local, rate: self.rate };
    }

    /// Sets the clock back, which means that it pauses for this time.
    pub fn set_back(&mut self, world: Instant, by: Duration) {
        let local = self.local(world);
        *self = SkewedClock { world: self.world.max(world) + by, local, rate: self.rate };
    }

    /// Resumes a clock that pauses because it was set back.
    pub fn resume(&mut self, world: Instant) {
        *self = SkewedClock { world, local: self.local(world), rate: self.rate };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_follow_the_local_clock() {
        let mut clock = SkewedClock::new(Instant::from_millis(10), Instant::from_millis(500));
        for (at, rate) in [(10, 1.0), (20, 0.37), (90, 3.1), (100, 1.0)] {
            let now = Instant::from_millis(at);
            let before = clock.local(now);
            clock.set_rate(now, rate);
            assert!(clock.local(now).since(before) < Duration::from_micros(1));
            let deadline = before + Duration::from_micros(12_345);
            assert!(clock.local(clock.world(deadline)) >= deadline, "rate {rate}");
        }
        let now = Instant::from_millis(200);
        let before = clock.local(now);
        clock.jump(now, Duration::from_secs(1));
        assert_eq!(clock.local(now), before + Duration::from_secs(1));
    }

    #[test]
    fn a_clock_that_is_set_back_pauses_and_stays_monotonic() {
        let at = Instant::from_millis;
        let mut clock = SkewedClock::new(at(0), at(1000));
        clock.set_back(at(10), Duration::from_millis(50));
        clock.set_rate(at(20), 2.0);
        assert_eq!(clock.local(at(10)), at(1010));
        assert_eq!(clock.local(at(60)), at(1010));
        assert_eq!(clock.local(at(65)), at(1020));
        clock.set_back(at(65), Duration::from_millis(50));
        clock.resume(at(70));
        assert_eq!(clock.local(at(80)), at(1040));
    }

    #[test]
    fn a_stopped_clock_never_reaches_later_times() {
        let mut clock = SkewedClock::new(Instant::from_millis(0), Instant::from_millis(0));
        clock.set_rate(Instant::from_millis(5), 0.0);
        assert_eq!(clock.local(Instant::from_millis(5000)), Instant::from_millis(5));
        assert!(clock.world(Instant::from_millis(6)) >= Instant(NEVER));
        assert_eq!(clock.world(Instant::from_millis(4)), Instant::from_millis(5));
        clock.set_rate(Instant::from_millis(5000), 1.0);
        assert_eq!(clock.world(Instant::from_millis(6)), Instant::from_millis(5001));
    }
}
