//! Whether a node that follows a leader can also serve its clients.
//!
//! The leader's heartbeats prove neither that the node's requests reach the leader, nor that the
//! node receives the entries. A load balancer must not send clients to such a node.

use std::time::Duration;

use crate::Obstacle;
use crate::stalls::{Backlog, stall_limit};
use kvraft_consensus::speed::{Impairment, Speed};
use kvraft_types::LogIndex;

/// Observer of a node's own ability to serve.
#[derive(Debug)]
pub struct ServiceCheck {
    limit: Duration,
    lag: Backlog,
}

impl ServiceCheck {
    pub fn new(election_timeout: Duration) -> ServiceCheck {
        ServiceCheck { limit: stall_limit(election_timeout), lag: Backlog::default() }
    }

    /// `committed` is the leader's commit index, and `now` the time since any fixed moment.
    pub fn observe(
        &mut self,
        now: Duration,
        applied: LogIndex,
        committed: LogIndex,
        speed: Speed,
    ) -> Option<Obstacle> {
        let lag = self.lag.observe(now, applied, committed);
        // A cluster that is full as a whole must stay reachable, for reads and for its repair.
        if speed.impairment == Some(Impairment::FullDisk) && speed.can_others_commit {
            Some(Obstacle::FullDisk)
        } else if speed.leader_delay > self.limit {
            Some(Obstacle::LeaderUnresponsive)
        } else {
            (lag > self.limit).then_some(Obstacle::Lagging)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lag_counts_only_if_one_entry_waits_for_seconds() {
        let mut check = ServiceCheck::new(Duration::from_millis(150));
        let samples = [(0, 5, 9), (4, 9, 20), (6, 15, 30), (8, 19, 40), (9, 39, 40)];
        let found = samples.map(|(second, applied, committed)| {
            let now = Duration::from_secs(second);
            check.observe(now, LogIndex(applied), LogIndex(committed), Speed::default())
        });
        assert_eq!(found, [None, None, None, Some(Obstacle::Lagging), None]);
    }

    #[test]
    fn a_full_disk_counts_only_if_clients_can_write_elsewhere() {
        let mut speed = Speed::default();
        speed.impairment = Some(Impairment::FullDisk);
        let found = [false, true].map(|can_others_commit| {
            speed.can_others_commit = can_others_commit;
            ServiceCheck::new(Duration::ZERO).observe(
                Duration::ZERO,
                LogIndex(1),
                LogIndex(1),
                speed,
            )
        });
        assert_eq!(found, [None, Some(Obstacle::FullDisk)]);
    }
}
