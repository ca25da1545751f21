//! Faults of a node's clock.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Maximum jump of a clock.
const MAX_JUMP: Duration = Duration::from_secs(24 * 3600);

/// Maximum factor by which a clock can run fast or slow.
const MAX_DRIFT: f64 = 100.0;

/// Fault of a node's monotonic clock (see [`SkewedClock`](super::SkewedClock)).
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum ClockFault {
    /// Jumps once: ahead, or back if negative. A clock that is set back pauses for that time.
    Jump { millis: i64 },
    /// Runs this many times as fast as other clocks.
    Drift { rate: f64 },
    /// Stops.
    Stop,
    /// Jumps ahead and back by the same distance in turn, at this interval.
    Strobe { millis: u64, every_millis: u64 },
}

impl ClockFault {
    /// Checks the parameters.
    pub fn validate(self) -> Result<(), String> {
        let far = |millis: u64| Duration::from_millis(millis) > MAX_JUMP;
        match self {
            ClockFault::Jump { millis: 0 } | ClockFault::Strobe { millis: 0, .. } => {
                Err("a clock must jump by more than 0 ms".to_owned())
            }
            ClockFault::Jump { millis } if far(millis.unsigned_abs()) => {
                Err("a clock can jump by a day at most".to_owned())
            }
            ClockFault::Strobe { millis, every_millis } if far(millis) || far(every_millis) => {
                Err("a strobe's jump and interval can each be a day at most".to_owned())
            }
            ClockFault::Strobe { every_millis: 0, .. } => {
                Err("the interval between jumps must be more than 0 ms".to_owned())
            }
            ClockFault::Drift { rate } if !(1.0 / MAX_DRIFT..=MAX_DRIFT).contains(&rate) => {
                Err(format!("a clock can run {} to {MAX_DRIFT} times as fast", 1.0 / MAX_DRIFT))
            }
            _ => Ok(()),
        }
    }

    /// Returns the rate of the clock.
    pub(super) fn rate(self) -> f64 {
        match self {
            ClockFault::Drift { rate } => rate,
            ClockFault::Stop => 0.0,
            ClockFault::Jump { .. } | ClockFault::Strobe { .. } => 1.0,
        }
    }

    /// Returns the number of jumps that are due, this long after the start of the fault.
    pub(super) fn jumps(self, after_millis: u64) -> u64 {
        match self {
            ClockFault::Jump { .. } => 1,
            ClockFault::Strobe { every_millis, .. } => after_millis / every_millis.max(1) + 1,
            ClockFault::Drift { .. } | ClockFault::Stop => 0,
        }
    }

    /// Returns the distance of a jump in milliseconds. Jumps are numbered from 0.
    pub(super) fn jump(self, number: u64) -> i64 {
        match self {
            ClockFault::Jump { millis } => millis,
            ClockFault::Strobe { millis, .. } => {
                let millis = i64::try_from(millis).unwrap_or(i64::MAX);
                if number.is_multiple_of(2) { millis } else { -millis }
            }
            ClockFault::Drift { .. } | ClockFault::Stop => 0,
        }
    }

    /// Returns the time of the next jump. Both times are measured from the start of the fault.
    pub(super) fn next_jump(self, after_millis: u64) -> Option<u64> {
        match self {
            ClockFault::Strobe { every_millis, .. } => {
                Some((after_millis / every_millis.max(1) + 1) * every_millis)
            }
            _ => None,
        }
    }

    /// Returns the default duration of a fault that ends by itself: a jump, which is over once it
    /// was made.
    pub(super) fn natural_millis(self) -> Option<u64> {
        /// Time in which every node learns of the fault, even a slow one.
        const PROPAGATION_MILLIS: u64 = 1000;
        match self {
            ClockFault::Jump { millis: back @ ..0 } => {
                Some(back.unsigned_abs().max(PROPAGATION_MILLIS))
            }
            ClockFault::Jump { .. } => Some(PROPAGATION_MILLIS),
            _ => None,
        }
    }
}

impl fmt::Display for ClockFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClockFault::Jump { millis: back @ ..0 } => write!(f, "set back by {} ms", -back),
            ClockFault::Jump { millis } => write!(f, "jump {millis} ms ahead"),
            ClockFault::Drift { rate } => write!(f, "run at {rate} times its rate"),
            ClockFault::Stop => f.write_str("stop"),
            ClockFault::Strobe { millis, every_millis } => {
                write!(f, "jump {millis} ms ahead and back, every {every_millis} ms")
            }
        }
    }
}
