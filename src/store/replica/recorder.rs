//! Records the inputs of a consensus core, so that a run can be replayed.

use kvraft_core_api::{Consensus, Effect, Input};
use kvraft_types::Instant;

/// Observer of every step of a core. Its methods must not block.
pub trait Recorder<C: Consensus> {
    /// Called before the core handles `input`. If that step ends the node, no further call follows.
    fn before(&mut self, core: &C, now: Instant, input: &Input<C>);

    /// Called with the effects of the step.
    fn after(&mut self, effects: &[Effect<C>]);

    /// Called after the last step of an orderly stop. If a recorder is dropped without this call,
    /// the node did not stop cleanly.
    fn end(&mut self, core: &C, now: Instant);
}
