//! Expectation: everything that the author of a scenario expects comes true.
//!
//! Why it matters: the other properties show only that nothing went wrong. A scenario also limits
//! how long something may take, and states what must fail. A cluster that refuses every request for
//! a minute violates no other property.

use super::{PropertyResult, Rule};

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "expectation",
    section: "the scenario",
    says: "every step of the scenario begins, and every expectation holds",
};

/// Reports an expectation that did not come true.
pub fn unmet(how: impl Into<String>) -> PropertyResult {
    RULE.violated(how)
}
