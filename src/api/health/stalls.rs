//! Detection of members that respond, but make no progress.
//!
//! A difference between two indexes is no evidence: under load, there always is one. A step has
//! stalled only if one particular entry has waited for it too long.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Stall;
use kvraft_types::{LogIndex, NodeId};

/// Minimum wait that counts as a stall. It is below the default timeout of clients.
const MIN_LIMIT: Duration = Duration::from_secs(3);

/// Number of election timeouts that count as a stall, in a cluster that is set up to be slow.
const ELECTION_TIMEOUTS: u32 = 3;

fn stall_limit(election_timeout: Duration) -> Duration {
    MIN_LIMIT.max(election_timeout * ELECTION_TIMEOUTS)
}

/// Indexes of a member's log at one moment.
#[derive(Clone, Debug)]
pub struct LogProgress {
    pub node: NodeId,
    pub last: LogIndex,
    pub durable: LogIndex,
    pub committed: LogIndex,
    pub applied: LogIndex,
    /// True if requests wait for a block, in a cluster without a leader.
    pub awaits_block: bool,
    /// Empty unless the member leads.
    pub peers: Vec<PeerProgress>,
}

/// Progress of a follower, as its leader sees it.
#[derive(Clone, Debug)]
pub struct PeerProgress {
    pub node: NodeId,
    pub matched: LogIndex,
    /// Time since the follower's last response, if it is known.
    pub silence: Option<Duration>,
}

/// Entry that waits for a step, and the time at which it was first seen waiting.
#[derive(Clone, Copy, Debug, Default)]
struct Backlog(Option<(LogIndex, Duration)>);

impl Backlog {
    /// Returns the time for which the oldest known entry has waited.
    fn observe(&mut self, now: Duration, done: LogIndex, wanted: LogIndex) -> Duration {
        // An entry beyond `wanted` was removed from the log.
        let waiting = self.0.filter(|(entry, _)| done < *entry && *entry <= wanted);
        self.0 = waiting.or((done < wanted).then_some((wanted, now)));
        self.0.map_or(Duration::ZERO, |(_, since)| now.saturating_sub(since))
    }
}

/// Observer of one member's progress.
#[derive(Debug)]
pub struct StallDetector {
    limit: Duration,
    disk: Backlog,
    apply: Backlog,
    commit: Backlog,
    peers: BTreeMap<NodeId, Backlog>,
}

impl StallDetector {
    pub fn new(election_timeout: Duration) -> StallDetector {
        StallDetector {
            limit: stall_limit(election_timeout),
            disk: Backlog::default(),
            apply: Backlog::default(),
            commit: Backlog::default(),
            peers: BTreeMap::new(),
        }
    }

    /// Returns the members that have stalled. `now` is the time since any fixed moment.
    pub fn observe(&mut self, now: Duration, log: &LogProgress) -> BTreeMap<NodeId, Stall> {
        let mut stalled = BTreeMap::new();
        let awaited = if log.awaits_block { log.committed.next() } else { log.committed };
        if self.commit.observe(now, log.committed, awaited) > self.limit {
            stalled.insert(log.node, Stall::Replication);
        }
        if self.disk.observe(now, log.durable, log.last) > self.limit {
            stalled.insert(log.node, Stall::Disk);
        }
        if self.apply.observe(now, log.applied, log.committed) > self.limit {
            stalled.insert(log.node, Stall::Apply);
        }
        self.peers.retain(|node, _| log.peers.iter().any(|peer| peer.node == *node));
        for peer in &log.peers {
            let backlog = self.peers.entry(peer.node).or_default();
            let waited = backlog.observe(now, peer.matched, log.last);
            if waited.max(peer.silence.unwrap_or_default()) > self.limit {
                stalled.insert(peer.node, Stall::Replication);
            }
        }
        stalled
    }
}
