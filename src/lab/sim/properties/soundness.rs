//! Soundness: no node finds itself or its peers in an impossible state.
//!
//! Why it matters: the core asserts its own invariants, and refuses messages that no correct member
//! sends. In a simulation where every member is correct, neither may ever happen.

use super::{PropertyViolation, Rule};

/// Rule that the simulator reports for every impossible state.
pub static RULE: Rule = Rule {
    name: "soundness",
    section: "the invariants of consensus::raft, each with its own section",
    says: "no node breaks an invariant that it asserts, receives a message that no correct member \
           sends, or fails to start from its own disk",
};

/// Reports an impossible state as a violation.
pub fn unsound(how: String) -> PropertyViolation {
    PropertyViolation { rule: &RULE, how }
}
