//! The limits of a node, and what it admits within them.
//!
//! Both are deterministic, so the simulator reaches the limits with the code of a real node.

pub mod ledger;
mod table;

use std::time::Duration;

pub use table::{LARGEST_REQUEST_BYTES, Limits};

/// Returns the part of a caller's timeout for which its work may wait in a queue. Work that began
/// later would end in an unknown outcome, whereas the caller can repeat a refusal.
pub fn max_wait(timeout: Duration) -> Duration {
    timeout - timeout / 10
}

#[cfg(test)]
mod tests;
