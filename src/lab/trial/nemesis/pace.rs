//! Durations of faults and of the pauses between them, for a cluster's election timeout.
//!
//! A fault that ends before the election shows little. The durations grow by a few election
//! timeouts and not in proportion, so that a run on a slow cluster still has many faults.

use std::ops::Range;
use std::time::Duration;

use kvraft_config::Timings;

/// Lifetimes of the workloads' leases. The shortest is etcd's minimum.
const LEASE_TTL: Range<Duration> = Duration::from_secs(2)..Duration::from_secs(4);

/// The default fits kvraft's default timings, and faster ones.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    /// Time by which the longest election timeout exceeds kvraft's default.
    excess: Duration,
}

impl Pace {
    pub fn of(timings: &Timings) -> Pace {
        let election = |it: &Timings| millis(it.election_timeout_max_millis) * it.slow.0;
        Pace { excess: election(timings).saturating_sub(election(&Timings::default())) }
    }

    pub fn pause(self) -> Range<Duration> {
        millis(100) + self.excess / 2..millis(400) + self.excess
    }

    /// Returns durations that nearly all outlast an election.
    pub fn short(self) -> Range<Duration> {
        millis(250) + self.excess..millis(1_200) + self.excess * 2
    }

    /// Returns durations that mostly outlast an election and a lease. The election timeout counts
    /// at least twice, because a new leader of etcd extends every lease by it.
    pub fn long(self) -> Range<Duration> {
        LEASE_TTL.start + self.excess * 2..LEASE_TTL.end + self.excess * 3
    }

    /// Extends the time limit of a request that may have to wait for a leader.
    pub fn timeout(self, default: Duration) -> Duration {
        default + self.excess * 2
    }
}

fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}
