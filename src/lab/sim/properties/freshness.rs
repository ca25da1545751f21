//! Freshness: a node never serves from a state that is older than its start.
//!
//! Why it matters: such a state lacks keys that the node has served before, and rights that were
//! revoked long ago.

use super::{PropertyResult, Rule};
use kvraft_types::{LogIndex, NodeId};

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "freshness",
    section: "docs/security.md",
    says: "a node serves only after it has applied everything that was committed before its start",
};

/// Checks a node that serves at `applied`, and that started when `committed` was committed.
pub fn check(id: NodeId, applied: LogIndex, committed: LogIndex) -> PropertyResult {
    if applied >= committed {
        return Ok(());
    }
    RULE.violated(format!(
        "node {id} serves its state at index {applied}, but entry {committed} was committed before \
         it started"
    ))
}
