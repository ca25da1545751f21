//! Timeouts of a core that adapts them to its network and disks.

use std::ops::Range;
use std::time::Duration;

/// Current timeouts of a core, and the measurements that they follow.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Timeouts {
    /// Range of the election timeout. It equals the configured one unless something is slow.
    pub election: Range<Duration>,
    /// Longest `round_trip` plus `sync` that the timeouts can follow.
    pub max_latency: Duration,
    /// Round trip from a follower to its leader, or from any other member to a quorum.
    pub round_trip: Duration,
    /// Time for the disk writes that an election would wait for. Zero on a follower that has a
    /// leader.
    pub sync: Duration,
    /// Longest time for which this member, as the leader, waits for the response of a follower. It
    /// steps down if a quorum is overdue.
    pub response: Duration,
}
