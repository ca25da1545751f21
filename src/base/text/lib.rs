//! Text files, times and sizes as people write them.
//!
//! Windows programs save text with a byte-order mark, or as UTF-16. All code that reads a user's
//! text file therefore uses [`decode`] or a [`TextReader`].

pub mod advice;
mod decoding;
pub mod diagnostic;
pub mod limited;
pub mod spanned;
mod terminal;
pub mod units;
mod words;

pub use decoding::{NotText, TextReader, decode};
pub use terminal::is_terminal_control;

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the current Unix time in milliseconds.
pub fn unix_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
