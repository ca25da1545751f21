//! Latency samples for metrics.

use std::time::Duration;

use kvraft_storage::WriteTimings;

/// Returns the time that has passed since an arbitrary fixed moment.
pub type Stopwatch = fn() -> Duration;

/// Maximum number of samples of each kind between two collections.
pub(super) const MAX_SAMPLES: usize = 4096;

/// Latencies measured since the last collection: the first few thousand of each kind.
#[derive(Clone, Debug, Default)]
pub struct Samples {
    /// Time from the arrival of a write at the replica that proposed it until it was applied.
    pub commits: Vec<Duration>,
    /// Time that one turn spent applying entries.
    pub applies: Vec<Duration>,
    /// Times of the disk's write groups.
    pub writes: Vec<WriteTimings>,
}
