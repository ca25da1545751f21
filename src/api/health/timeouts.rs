//! Election timeouts that have grown because links or disks are slow.
//!
//! That is not a problem of health: the cluster works, but it needs longer to replace a leader.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use kvraft_core_api::Timeouts;
use kvraft_types::NodeId;

/// Election timeout of a node that adapts it, and the measurements that it follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ElectionTimeout {
    pub node: NodeId,
    pub min_millis: u64,
    pub max_millis: u64,
    /// Value of `min_millis` while nothing is slow.
    pub configured_min_millis: u64,
    /// Round trip from a follower to its leader, or from any other node to a quorum.
    pub round_trip_millis: u64,
    /// Time for the disk writes of an election.
    pub sync_millis: u64,
    /// Longest sum of those two that the timeout can follow.
    pub max_latency_millis: u64,
}

/// Returns the report of a node whose shortest election timeout is configured as `configured`.
pub fn election_timeout(node: NodeId, configured: Duration, now: &Timeouts) -> ElectionTimeout {
    let millis = |duration: Duration| duration.as_millis() as u64;
    ElectionTimeout {
        node,
        min_millis: millis(now.election.start),
        max_millis: millis(now.election.end),
        configured_min_millis: millis(configured),
        round_trip_millis: millis(now.round_trip),
        sync_millis: millis(now.sync),
        max_latency_millis: millis(now.max_latency),
    }
}

impl ElectionTimeout {
    /// True if the timeout is longer than configured.
    pub fn has_grown(&self) -> bool {
        self.min_millis > self.configured_min_millis
    }

    /// True if the latency is longer than the timeout can follow.
    pub fn is_at_limit(&self) -> bool {
        self.round_trip_millis.saturating_add(self.sync_millis) > self.max_latency_millis
    }
}

/// Says how far a timeout has grown, and why.
impl fmt::Display for ElectionTimeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ElectionTimeout { node, min_millis, max_millis, .. } = self;
        let ElectionTimeout { round_trip_millis: trip, sync_millis: sync, .. } = *self;
        write!(f, "the election timeout of node {node} has grown to {min_millis}–{max_millis} ms")?;
        if self.is_at_limit() {
            write!(f, ", which is its limit")?;
        }
        // A part of less than a tenth explains nothing.
        match (trip >= sync / 10, sync >= trip / 10) {
            (true, false) => write!(f, ", because a round trip takes {trip} ms"),
            (false, true) => write!(f, ", because disk writes take {sync} ms"),
            _ => write!(f, ", because a round trip takes {trip} ms and disk writes {sync} ms"),
        }
    }
}

/// Change of a timeout that is worth an event or a line in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeoutChange {
    Grown(ElectionTimeout),
    Restored,
}

impl fmt::Display for TimeoutChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TimeoutChange::Grown(timeout) => timeout.fmt(f),
            TimeoutChange::Restored => write!(f, "the election timeout is as configured again"),
        }
    }
}

/// Number of samples in a row that a change must last. One late probe spans two of them.
const LASTING_SAMPLES: u32 = 3;

/// Factor by which a grown timeout must differ from the reported one to be reported again.
const NOTABLE_FACTOR: u64 = 2;

/// Filter that reduces regular samples of a timeout to its lasting and notable changes.
#[derive(Debug, Default)]
pub struct TimeoutChanges {
    /// Minimum of the timeout that was reported last; `None` if that was as configured.
    reported_millis: Option<u64>,
    /// Number of the latest samples that differ from the report.
    differing: u32,
}

impl TimeoutChanges {
    /// Takes the next sample: the grown timeout, if there is one.
    pub fn observe(&mut self, grown: Option<ElectionTimeout>) -> Option<TimeoutChange> {
        let millis = grown.map(|timeout| timeout.min_millis);
        let differs = match (self.reported_millis, millis) {
            (Some(before), Some(now)) => before.max(now) / NOTABLE_FACTOR >= before.min(now),
            (before, now) => before != now,
        };
        self.differing = if differs { self.differing + 1 } else { 0 };
        if self.differing < LASTING_SAMPLES {
            return None;
        }
        *self = TimeoutChanges { reported_millis: millis, differing: 0 };
        Some(grown.map_or(TimeoutChange::Restored, TimeoutChange::Grown))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grown(round_trip_millis: u64, sync_millis: u64) -> ElectionTimeout {
        let min_millis = (2 * (round_trip_millis + sync_millis)).min(9_600);
        ElectionTimeout {
            node: NodeId(2),
            min_millis,
            max_millis: 2 * min_millis,
            configured_min_millis: 150,
            round_trip_millis,
            sync_millis,
            max_latency_millis: 4_800,
        }
    }

    #[test]
    fn the_text_names_the_causes_that_matter_and_the_limit() {
        let ends = |timeout: ElectionTimeout, end: &str| {
            assert!(timeout.to_string().ends_with(end), "{timeout}");
        };
        ends(grown(400, 2), "node 2 has grown to 804–1608 ms, because a round trip takes 400 ms");
        ends(grown(1, 800), " ms, because disk writes take 800 ms");
        ends(grown(400, 800), " ms, because a round trip takes 400 ms and disk writes 800 ms");
        ends(grown(6_000, 0), " ms, which is its limit, because a round trip takes 6000 ms");
    }

    #[test]
    fn only_lasting_and_large_changes_are_reported() {
        let mut changes = TimeoutChanges::default();
        let mut observe = |round_trip: Option<u64>, samples| -> Vec<TimeoutChange> {
            let sample = round_trip.map(|millis| grown(millis, 0));
            (0..samples).filter_map(|_| changes.observe(sample)).collect()
        };
        assert_eq!(observe(Some(400), 2), []);
        assert_eq!(observe(None, 9), []);
        assert_eq!(observe(Some(400), 9), [TimeoutChange::Grown(grown(400, 0))]);
        assert_eq!(observe(Some(700), 9), []);
        assert_eq!(observe(Some(800), 9), [TimeoutChange::Grown(grown(800, 0))]);
        assert_eq!(observe(None, 9), [TimeoutChange::Restored]);
    }
}
