//! The scheduler of steps, for a scenario in its released shape.

pub use self::StepScheduler as Director;
use super::Scenario;
pub use kvraft_scenario::{ClusterObservation as Sight, ClusterObservation};
use kvraft_sim::released_scenario::to_current;

/// Determines which step is due.
#[derive(Clone, Debug, Default)]
pub struct StepScheduler(kvraft_scenario::StepScheduler);

impl StepScheduler {
    pub fn new(observation: &ClusterObservation) -> StepScheduler {
        StepScheduler(kvraft_scenario::StepScheduler::new(observation))
    }

    pub fn due(&mut self, scenario: &Scenario, observation: &ClusterObservation) -> Option<usize> {
        self.0.due(&to_current(scenario), observation)
    }

    pub fn begun(&mut self, observation: &ClusterObservation) {
        self.0.begun(observation);
    }

    pub fn refused(&mut self, why: String) {
        self.0.refused(why);
    }

    pub fn waits_for(&self, scenario: &Scenario) -> Option<(usize, String)> {
        self.0.waits_for(&to_current(scenario))
    }
}
