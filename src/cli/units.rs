//! Parsing and formatting of times and sizes, and the helpers that need a clock.

use std::time::Duration;

pub use kvraft_api::control::unix_millis;
pub use kvraft_text::units::{
    parse_date, parse_duration, parse_fraction, parse_jump, parse_positive_duration, parse_rate,
    parse_size, short_duration, short_size, timestamp,
};

/// Returns the time elapsed since a Unix time in milliseconds, or zero if it is in the future.
pub fn since(unix: u64) -> Duration {
    Duration::from_millis(unix_millis().saturating_sub(unix))
}
