//! Pre-vote: asking whether an election could be won deposes no leader (dissertation §9.6).
//!
//! Why it matters: a server that comes back from a partition has not heard from a leader for a long
//! time. If its question alone raised terms, it would depose a leader that works well.

use crate::properties::{PropertyResult, Rule};
use kvraft_types::NodeId;

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "pre-vote",
    section: "dissertation, §9.6",
    says: "a pre-vote changes nobody's term, and deposes no leader",
};

/// Reports that the leader `id` stepped down because of a pre-vote from `from`.
pub fn deposes(id: NodeId, from: NodeId) -> PropertyResult {
    RULE.violated(format!("node {id} steps down as leader because node {from} asks for a pre-vote"))
}
