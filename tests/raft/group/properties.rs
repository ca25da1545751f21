//! Safety properties of figure 3 that only the whole group can check. Election Safety, State
//! Machine Safety and the absence of stale reads are checked when a leader is elected, an entry is
//! applied or a read is served.

use kvraft::consensus::{Configuration, Payload};
use kvraft::types::{LogIndex, NodeId};

use super::Group;
use crate::raft::log::Log;

impl Group {
    /// Checks that two logs with an entry of the same index and term are identical up to it
    /// (figure 3).
    pub(super) fn assert_log_matching(&self) {
        let logs: Vec<&Log> = self.nodes.values().map(|node| &node.disk.log).collect();
        for (i, a) in logs.iter().enumerate() {
            for b in &logs[i + 1..] {
                let mut agree = false;
                for entry in a.entries.iter().rev() {
                    let Some(other) = b.get(entry.index) else { continue };
                    agree |= other.term == entry.term;
                    assert!(!agree || entry == other, "Log Matching at {}", entry.index);
                }
            }
        }
    }

    /// Checks that a new leader has all committed entries (figure 3).
    pub(super) fn assert_leader_completeness(&self, id: NodeId) {
        let log = self.nodes[&id].disk.effective_log();
        for (index, entry) in self.applied.range(log.start.0.next()..) {
            assert_eq!(log.get(*index), Some(entry), "Leader Completeness: node {id}");
        }
    }

    /// Checks that a server uses the latest configuration in its log (section 6).
    pub(super) fn assert_configuration_matches_log(&self, id: NodeId, members: &Configuration) {
        let log = self.nodes[&id].disk.effective_log();
        let newest = log.entries.iter().rev().find_map(|entry| match &entry.payload {
            Payload::Configuration(configuration) => Some(configuration),
            _ => None,
        });
        let logged = newest.unwrap_or(&log.snapshot.configuration);
        assert!(members == logged, "the log determines the current members (section 6)");
    }

    /// Checks that the entries that a server considers committed are those that were applied (State
    /// Machine Safety).
    pub(super) fn assert_committed_is_in_the_log(&self, id: NodeId, committed: LogIndex) {
        let log = self.nodes[&id].disk.effective_log();
        let committed =
            self.applied.range(log.start.0.next()..).take_while(|it| *it.0 <= committed);
        for (index, entry) in committed {
            if let Some(ours) = log.get(*index) {
                assert!(ours == entry, "node {id} holds another entry {index} as committed");
            }
        }
    }
}
