//! Leader Append-Only: a leader never overwrites or deletes entries in its log; it only appends new
//! entries (figure 3; §5.3).
//!
//! Why it matters: all other logs are made equal to the leader's. A leader that changed existing
//! entries could revoke one that it has already counted as committed.

use crate::properties::log_model::LogModel;
use crate::properties::{PropertyResult, Rule};
use kvraft_consensus::raft::HardState;
use kvraft_core_api::Persist;
use kvraft_types::NodeId;

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "Leader Append-Only",
    section: "paper, figure 3 and §5.3",
    says: "a leader never overwrites or deletes entries in its log; it only appends",
};

/// Checks that a leader's write removes no entries. A write that raises the term is exempt: its
/// node has just stopped leading.
pub fn check(id: NodeId, model: &LogModel, persist: &Persist<HardState>) -> PropertyResult {
    let Some(term) = model.leads else { return Ok(()) };
    let now = persist.hard_state.as_ref().map_or(model.held.hard.term, |hard| hard.term);
    match persist.truncate_from {
        Some(from) if now <= term => RULE.violated(format!(
            "node {id} leads term {term} and removes its entries from {from} on"
        )),
        _ => Ok(()),
    }
}
