//! Parsing and formatting of times and sizes, and the helpers that need a clock.

use std::time::Duration;

pub use kvraft_text::units::{
    parse_date, parse_duration, parse_positive_duration, parse_size, short_duration, short_size,
    timestamp,
};
pub use kvraft_text::unix_millis;

/// Returns the time elapsed since a Unix time in milliseconds, or zero if it is in the future.
pub fn since(unix: u64) -> Duration {
    Duration::from_millis(unix_millis().saturating_sub(unix))
}
