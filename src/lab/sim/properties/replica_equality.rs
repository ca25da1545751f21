//! Replica equality: replicas that have applied the same entries have the same state (paper §2,
//! replicated state machines).
//!
//! Why it matters: consensus makes only the *commands* equal. The states are equal only if applying
//! the commands is deterministic, and no quorum detects a difference.

use std::collections::BTreeMap;

use super::{PropertyResult, Rule};
use kvraft_types::{LogIndex, NodeId};

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "replica equality",
    section: "paper, §2",
    says: "replicas that have applied the same entries have the same state",
};

/// State hash at each index, with the first node that reached it.
#[derive(Debug, Default)]
pub struct ReplicaEquality(BTreeMap<LogIndex, (u128, NodeId)>);

impl ReplicaEquality {
    /// Checks the state hash of a node that has applied everything up to `index`.
    pub fn state(&mut self, id: NodeId, index: LogIndex, hash: u128) -> PropertyResult {
        match *self.0.entry(index).or_insert((hash, id)) {
            (first, _) if first == hash => Ok(()),
            (_, other) => RULE.violated(format!(
                "nodes {other} and {id} have both applied everything up to entry {index}, but \
                 their states differ"
            )),
        }
    }
}
