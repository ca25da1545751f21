//! The safety properties of the paper's figure 3, and the absence of stale reads. Each file defines
//! one as a predicate over a state, or over a step between two states.
//!
//! # Comparison with the simulator
//! The simulator checks the same properties in long runs of whole replicas. To be fast, it
//! looks only at changes, such as a new entry or a vote, and so could overlook a violation. The
//! predicates here check the *complete* state every time. They are slow, but as simple as the
//! paper's own definitions. If only one of the two finds a violation, the other has a bug.

mod election_safety;
mod leader_append_only;
mod leader_completeness;
mod log_matching;
mod no_stale_read;
mod state_machine_safety;

use crate::spec::history::History;
use crate::spec::node::NodeFacts;

/// All nodes at one time, and the history.
pub struct State<'a> {
    pub nodes: &'a [&'a NodeFacts],
    pub history: &'a History,
}

/// Property with its name in figure 3, and the section of the paper that explains it.
#[derive(Clone, Copy)]
pub struct Property {
    pub name: &'static str,
    pub section: &'static str,
    /// Returns the reason why a state violates the property.
    pub of_state: fn(&State<'_>) -> Option<String>,
    /// Returns the reason why a node's step violates the property.
    pub of_step: fn(&NodeFacts, &NodeFacts) -> Option<String>,
}

impl Property {
    const fn of_states(
        name: &'static str,
        section: &'static str,
        of_state: fn(&State<'_>) -> Option<String>,
    ) -> Property {
        Property { name, section, of_state, of_step: |_, _| None }
    }

    const fn of_steps(
        name: &'static str,
        section: &'static str,
        of_step: fn(&NodeFacts, &NodeFacts) -> Option<String>,
    ) -> Property {
        Property { name, section, of_state: |_| None, of_step }
    }
}

/// All properties: those of figure 3 in its order, then the one about reads.
pub const ALL: &[Property] = &[
    election_safety::PROPERTY,
    leader_append_only::PROPERTY,
    log_matching::PROPERTY,
    leader_completeness::PROPERTY,
    state_machine_safety::PROPERTY,
    no_stale_read::PROPERTY,
];
