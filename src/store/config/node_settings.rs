//! Effective settings of one node: the cluster's, with the node's own overrides applied.

use super::Durability;
use crate::quota::Quota;
use crate::retention::Retention;

/// Effective settings of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSettings {
    pub durability: Durability,
    pub election_timeout_min_millis: u64,
    pub election_timeout_max_millis: u64,
    pub heartbeat_millis: u64,
    /// Delay added to each message, in slow motion.
    pub link_delay_millis: u64,
    pub lease_clock_error_millis: Option<u64>,
    pub segment_bytes: u64,
    pub snapshot_log_bytes: u64,
    pub keep_entries: u64,
    pub keep_bytes: u64,
    pub history: Retention,
    pub quota: Quota,
}

impl NodeSettings {
    pub(super) fn validate(&self) -> Result<(), String> {
        let (min, max) = (self.election_timeout_min_millis, self.election_timeout_max_millis);
        if min == 0 || min >= max {
            return Err(format!(
                "the election timeout ranges from {min} to {max} ms: the minimum must be above 0 \
                 and below the maximum, or elections tie repeatedly"
            ));
        }
        if self.heartbeat_millis == 0 || self.heartbeat_millis >= min {
            return Err(format!(
                "`heartbeat_millis` is {}: it must be above 0 and below the minimum election \
                 timeout ({min} ms), or followers start elections although there is a leader",
                self.heartbeat_millis
            ));
        }
        if self.link_delay_millis.saturating_mul(2) >= min {
            return Err(format!(
                "`link_delay_millis` is {}: a round trip must take much less than the minimum \
                 election timeout ({min} ms)",
                self.link_delay_millis
            ));
        }
        if let Some(error) = self.lease_clock_error_millis.filter(|error| *error >= min) {
            return Err(format!(
                "`lease_clock_error_millis` is {error}: it must be below the minimum election \
                 timeout ({min} ms), or leases expire at once; omit it to disable lease reads"
            ));
        }
        if self.segment_bytes < 4 << 20 {
            return Err(format!(
                "`segment_bytes` is {}: it must be at least 4194304",
                self.segment_bytes
            ));
        }
        if self.snapshot_log_bytes < 64 << 10 {
            return Err(format!(
                "`snapshot_log_bytes` is {}: it must be at least 65536",
                self.snapshot_log_bytes
            ));
        }
        Ok(())
    }
}
