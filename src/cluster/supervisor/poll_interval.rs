//! Pace of polls that should notice a change within milliseconds.
//!
//! At a fixed short interval, such polls use whole cores of a slow or busy machine. They then delay
//! the election or the start that they wait for.

use std::time::Duration;

const MIN: Duration = Duration::from_millis(10);
const MAX: Duration = Duration::from_millis(150);

/// Ratio of a pause to the poll before it.
const FACTOR: u32 = 30;

/// Returns the pause after a poll that took `duration`.
pub fn after(duration: Duration) -> Duration {
    (duration * FACTOR).clamp(MIN, MAX)
}
