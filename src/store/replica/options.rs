//! Settings of a replica.

use crate::latency_samples::Stopwatch;
use kvraft_config::quota::Quota;
use kvraft_config::retention::Retention;
use kvraft_core_api::Config;
use kvraft_kv::{Announcement, StateMachine, StateMachineOptions};
use kvraft_storage::LogOptions;
use kvraft_types::ClusterId;
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::limits::Limits;

/// Settings that a replica gets at its start.
#[derive(Clone, Debug)]
pub struct Options {
    pub cluster: ClusterId,
    pub consensus: Config,
    pub log: LogOptions,
    /// Maximum number of requests in flight, from local clients and from forwarding nodes. Further
    /// requests are refused as busy, but an eighth more may be those that store nothing.
    pub max_requests: usize,
    /// Log space in bytes that clients' writes must leave free for votes, no-ops and
    /// configurations, which keep the cluster running.
    pub log_reserve: u64,
    /// Approximate size in bytes of the commands between two snapshots: see [`crate::snapshots`].
    pub snapshot_log_bytes: u64,
    /// Approximate limit in bytes for the log that is kept before the newest snapshot, for
    /// followers that are slightly behind. A large snapshot raises it: see [`crate::snapshots`].
    pub keep_log_bytes: u64,
    /// Maximum size in bytes of the committed entries that one turn applies, unless the first entry
    /// is larger: see [`crate::apply`].
    pub apply_bytes: usize,
    /// Number of entries between two comparisons of the replicas' states; zero disables them. All
    /// members must use the same value: see [`crate::divergence`].
    pub hash_every: u64,
    /// Amount of history that is kept: see [`crate::auto_compaction`].
    pub retention: Retention,
    /// Limit for the stored data: see [`crate::quota`].
    pub quota: Quota,
    /// Name and client URLs that this replica publishes: see [`crate::attribute_publisher`]. `None`
    /// publishes nothing.
    pub announcement: Option<Announcement>,
    /// Settings of the state machine.
    pub machine: StateMachineOptions,
    /// Clock that measures work and limits the time a turn spends applying entries. Simulations
    /// have none.
    pub stopwatch: Option<Stopwatch>,
    /// Drops a state that is no longer needed. Dropping millions of keys takes longer than a turn
    /// may last.
    pub discard: fn(StateMachine),
}

impl Options {
    /// Returns the default options for a member of `cluster` with the given consensus settings.
    pub fn new(cluster: ClusterId, consensus: Config) -> Options {
        Options {
            cluster,
            consensus,
            log: LogOptions::default(),
            max_requests: 16_384,
            log_reserve: 64 << 10,
            snapshot_log_bytes: Limits::DEFAULT.snapshot_log_bytes as u64,
            keep_log_bytes: 64 << 20,
            apply_bytes: Limits::DEFAULT.apply_bytes,
            hash_every: 1024,
            retention: Retention::default(),
            quota: Quota::default(),
            announcement: None,
            machine: StateMachineOptions::default(),
            stopwatch: None,
            discard: drop,
        }
    }

    /// Returns the same options with `bugs` enabled in all components, for the simulator.
    pub fn with_bugs(mut self, bugs: EnabledBug) -> Options {
        self.consensus.bugs = bugs;
        self.log.bugs = bugs;
        self.machine.bugs = bugs;
        self
    }
}
