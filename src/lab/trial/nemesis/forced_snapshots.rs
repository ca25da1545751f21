//! Finds the times at which a node that a fault has left behind can be made to install a snapshot.
//!
//! A leader keeps far more log than a run writes, so it would never send one. While a follower
//! lags, all nodes therefore take a snapshot and discard the entries that it covers. The keys,
//! their past revisions and the settings stay as they are.

use std::time::Duration;

use crate::scenario_observation::leader_of;
use kvraft_control::ClusterStatus;
use kvraft_types::LogIndex;

/// A follower lags if it lacks an entry that was committed this long ago.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Pause after each snapshot, in which followers catch up from the log.
const PAUSE: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct ForcedSnapshots {
    committed: LogIndex,
    next_poll: Duration,
}

impl ForcedSnapshots {
    /// Returns true if the nodes should discard their logs now.
    pub fn is_due(&mut self, now: Duration, status: &ClusterStatus) -> bool {
        let Some(leader) = leader_of(status) else { return false };
        if now < self.next_poll {
            return false;
        }
        let earlier = std::mem::replace(&mut self.committed, leader.commit_index);
        let is_due = leader.peers.iter().any(|peer| peer.match_index < earlier);
        self.next_poll = now + if is_due { PAUSE } else { POLL_INTERVAL };
        is_due
    }
}
