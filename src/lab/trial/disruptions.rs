//! Disruptions of the nodes during a trial: leader changes, started processes and installed
//! snapshots.
//!
//! Faults are what was done to a cluster, and disruptions are what resulted from them. Properties
//! that held prove little if no node lost anything. In particular, a follower that installs a
//! snapshot replaces its whole state, possibly while a client watches keys on it.
//!
//! # Source of the numbers
//!
//! The supervisor records each process and each leader, and these records are counted. Only a
//! node's process knows how many snapshots it has installed, and that number dies with it. The
//! supervisor polls each process at least a few times a second. Snapshots installed after the last
//! poll are never known. The number is therefore a lower bound, and is reported as one.

use std::collections::BTreeMap;

use serde::Serialize;

use super::watch_observations::WatchPeriod;
use kvraft_control::{EventKind, NodeStatus};
use kvraft_types::NodeId;

/// Snapshots that a node installed between two polls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotInstalls {
    pub node: NodeId,
    pub count: u64,
    /// Time of the first poll, in nanoseconds of the trial.
    pub after: u64,
    /// Time of the second poll.
    pub before: u64,
}

/// All disruptions seen during a trial.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disruptions {
    pub leader_changes: u64,
    pub node_starts: u64,
    pub installed: Vec<SnapshotInstalls>,
    processes: BTreeMap<NodeId, ProcessSample>,
}

/// Latest status of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ProcessSample {
    pid: u32,
    uptime_millis: u64,
    installed: u64,
    at: u64,
}

/// Totals for the report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct DisruptionTotals {
    pub leader_changes: u64,
    pub node_starts: u64,
    /// Lower bound.
    pub snapshots_installed: u64,
    /// Part of `snapshots_installed`: by nodes on which a client was watching at the time.
    pub snapshots_installed_under_watches: u64,
}

impl Disruptions {
    /// Counts an event that the supervisor recorded.
    pub(crate) fn count(&mut self, kind: &EventKind) {
        match kind {
            EventKind::LeaderChanged => self.leader_changes += 1,
            EventKind::NodeStarted => self.node_starts += 1,
            _ => {}
        }
    }

    /// Processes the status of a node.
    pub fn heard(&mut self, report: &NodeStatus, at: u64) {
        let node = report.node;
        let pid = report.pid;
        let installed = report.snapshots_installed;
        let sample = ProcessSample { pid, uptime_millis: report.uptime_millis, installed, at };
        let last = self.processes.insert(node, sample);
        // Snapshots installed before the first status do not belong to the trial.
        let Some(last) = last else { return };
        let known = if report.continues(last.pid, last.uptime_millis) { last.installed } else { 0 };
        if installed > known {
            let count = installed - known;
            let after = last.at;
            let before = at;
            self.installed.push(SnapshotInstalls { node, count, after, before });
        }
    }

    /// Returns the totals. `periods` contains the periods in which clients watched, by node.
    pub fn totals(&self, periods: &[WatchPeriod]) -> DisruptionTotals {
        let is_watched = |it: &&SnapshotInstalls| {
            let covers =
                |period: &WatchPeriod| period.since <= it.after && it.before <= period.until;
            periods.iter().any(|period| period.node == it.node && covers(period))
        };
        let watched = self.installed.iter().filter(is_watched);
        DisruptionTotals {
            leader_changes: self.leader_changes,
            node_starts: self.node_starts,
            snapshots_installed: self.installed.iter().map(|it| it.count).sum(),
            snapshots_installed_under_watches: watched.map(|it| it.count).sum(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(node: u64, pid: u32, installed: u64) -> NodeStatus {
        let mut status = NodeStatus::default();
        status.node = NodeId(node);
        status.pid = pid;
        status.snapshots_installed = installed;
        status
    }

    #[test]
    fn installed_snapshots_are_counted_across_restarts() {
        let mut disruptions = Disruptions::default();
        // Three snapshots from before the trial; then two, and one by the next process.
        let samples = [(7, 3, 10), (7, 3, 20), (7, 5, 30), (8, 0, 40), (8, 1, 50), (8, 1, 60)];
        for (pid, installed, at) in samples {
            disruptions.heard(&report(2, pid, installed), at);
        }
        let period = |node, since, until| WatchPeriod { node: NodeId(node), since, until };
        let totals = |periods: &[WatchPeriod]| {
            let totals = disruptions.totals(periods);
            (totals.snapshots_installed, totals.snapshots_installed_under_watches)
        };
        assert_eq!(totals(&[]), (3, 0));
        assert_eq!(totals(&[period(2, 20, 30)]), (3, 2));
        assert_eq!(totals(&[period(2, 0, u64::MAX)]), (3, 3));
        // The watch broke in between, or was on another node.
        assert_eq!(totals(&[period(2, 0, 25), period(2, 26, 45), period(1, 0, 99)]), (3, 0));
    }

    #[test]
    fn leader_changes_and_node_starts_are_counted_from_events() {
        let mut disruptions = Disruptions::default();
        for kind in ["node-started", "leader-changed", "leader-lost", "node-started"] {
            disruptions.count(&kind.into());
        }
        assert_eq!((disruptions.leader_changes, disruptions.node_starts), (1, 2));
    }
}
