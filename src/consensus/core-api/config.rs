//! Settings of a core.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use kvraft_types::NodeId;
use kvraft_types::known_bugs::EnabledBug;

/// Settings of a core, fixed at its start. Begin with [`Config::new`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Config {
    /// Identifier of this node.
    pub id: NodeId,
    /// Seed of the core's only random generator.
    pub seed: u64,
    /// Range of the random election timeout (paper §5.2; 150–300 ms by default). It is the lower
    /// bound for a core that [adapts](crate::Consensus::adapt_timeouts) its timeouts.
    pub election_timeout: std::ops::Range<Duration>,
    /// Longest time between two heartbeats of a leader.
    pub heartbeat_interval: Duration,
    /// Leases for reads, off by default: for some time after a quorum has responded, the leader
    /// serves reads without asking again. All members must have the same setting.
    pub lease: Option<Lease>,
    /// Maximum bytes of entries in a message, unless a single entry is larger.
    pub max_message_bytes: usize,
    /// Maximum number of small messages with entries in flight to a follower. The limit is low on
    /// purpose: new commands then collect for the next message, so under load messages become
    /// larger instead of more numerous (with 2 instead of 64, five nodes on two cores handle two
    /// thirds more writes per second). Must be at least 2; otherwise a follower's disk would wait
    /// for the network.
    pub max_in_flight_messages: usize,
    /// Maximum bytes of entries in flight to a follower.
    pub max_in_flight_bytes: usize,
    /// Maximum bytes of accepted and unapplied commands. More are refused with
    /// [`Refusal::Busy`](crate::Refusal::Busy).
    pub max_uncommitted_bytes: usize,
    /// Maximum number of reads that wait for the leadership to be confirmed.
    pub max_pending_reads: usize,
    /// Maximum bytes of applied entries in memory, for followers that are slightly behind.
    pub cache_bytes: usize,
    /// Maximum bytes of entries that are delivered to the state machine and not yet applied.
    pub max_applying_bytes: usize,
    /// Maximum bytes of a snapshot in a message.
    pub snapshot_chunk_bytes: usize,
    /// Number of entries kept in the log before a snapshot, for followers that are slightly behind.
    /// [`Input::Compact`](crate::Input::Compact) removes them earlier.
    pub keep_entries: u64,
    /// Known bug to enable in simulations and tests. See [`known_bugs`](crate::known_bugs).
    pub bugs: EnabledBug,
}

impl Config {
    /// Returns the default settings for a node.
    pub fn new(id: NodeId, seed: u64) -> Config {
        Config {
            id,
            seed,
            election_timeout: Duration::from_millis(150)..Duration::from_millis(300),
            heartbeat_interval: Duration::from_millis(50),
            lease: None,
            max_message_bytes: 1 << 20,
            max_in_flight_messages: 2,
            max_in_flight_bytes: 8 << 20,
            max_uncommitted_bytes: 16 << 20,
            max_pending_reads: 16_384,
            cache_bytes: 4 << 20,
            max_applying_bytes: 4 << 20,
            snapshot_chunk_bytes: 256 << 10,
            keep_entries: 10_000,
            bugs: EnabledBug::none(),
        }
    }
}

/// Settings for leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Lease {
    /// Maximum difference between two members' clocks when they measure the shortest election
    /// timeout. If the difference is larger, reads may be stale.
    pub clock_error: Duration,
}
