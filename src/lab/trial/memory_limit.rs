//! Limit on the memory that a history may take while it is read or recorded.

use kvraft_host::observe::{ProcessStats, available_memory};

/// The check of one long key needs several times as much memory as its history.
const SHARE: u64 = 5;
/// Bytes of lines between two looks at the process.
const POLL_BYTES: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
#[error("the history takes more than {} MiB, a fifth of the available memory", limit >> 20)]
pub struct HistoryTooLarge {
    limit: u64,
}

pub struct MemoryLimit {
    limit: u64,
    used_before: u64,
    unchecked_bytes: usize,
}

fn used() -> u64 {
    ProcessStats::of_self().map_or(0, |stats| stats.resident_bytes)
}

impl MemoryLimit {
    pub fn from_now() -> MemoryLimit {
        MemoryLimit { limit: available_memory() / SHARE, used_before: used(), unchecked_bytes: 0 }
    }

    pub fn count(&mut self, line: &[u8]) -> Result<(), HistoryTooLarge> {
        self.unchecked_bytes += line.len();
        if self.unchecked_bytes >= POLL_BYTES {
            self.unchecked_bytes = 0;
            if used().saturating_sub(self.used_before) > self.limit {
                return Err(HistoryTooLarge { limit: self.limit });
            }
        }
        Ok(())
    }
}
