//! Counters of the paths in a node that ordinary load hardly takes.

use serde::{Deserialize, Serialize};

/// Number of times that a node's process has taken each path. `kvctl verify` reports them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RarePaths {
    /// Removals of entries that conflicted with the leader's log.
    pub truncations: u64,
    pub segment_changes: u64,
    pub segment_deletions: u64,
    /// Watches that found their queue full, and had to continue from the history.
    pub watch_overflows: u64,
    pub lease_expiries: u64,
    /// 1 if the process found its log or its snapshot damaged when it started.
    pub repairs: u64,
    /// Messages that no correct member sends, such as a conflict with a committed entry.
    pub rejected_messages: u64,
}

impl RarePaths {
    pub fn is_zero(&self) -> bool {
        *self == RarePaths::default()
    }
}
