//! Scheduler for the steps of a scenario. It is the same for the simulator and for real clusters:
//! both report what they observe, and begin the step that is due.

use std::time::Duration;

use super::model::Scenario;
use super::trigger::Condition;

/// Observation of a cluster at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterObservation {
    /// Time since the start.
    pub now: Duration,
    /// True if there is a leader and every member follows it closely.
    pub ready: bool,
    /// Number of elections so far.
    pub elections: u64,
    /// Number of writes acknowledged so far.
    pub writes: u64,
    /// Number of active faults of the scenario.
    pub faults: usize,
}

/// Progress of a scenario.
#[derive(Clone, Debug, Default)]
pub struct StepScheduler {
    /// Index of the next step.
    next: usize,
    /// Observation at the start of the previous step.
    before: ClusterObservation,
    /// Time at which the condition of the next step was fulfilled.
    met: Option<Duration>,
    /// Reason why the next step could not begin at the last attempt.
    refused: Option<String>,
}

impl StepScheduler {
    /// Creates the scheduler of a run that starts with this observation.
    pub fn new(observation: &ClusterObservation) -> StepScheduler {
        StepScheduler { before: *observation, ..StepScheduler::default() }
    }

    /// Returns the index of the step that must begin now.
    pub fn due(&mut self, scenario: &Scenario, observation: &ClusterObservation) -> Option<usize> {
        let step = scenario.steps.get(self.next)?;
        let trigger = step.trigger;
        let since = |seen: u64, before: u64| seen.saturating_sub(before);
        let is_met = match trigger.condition {
            Condition::Next => step.calls.is_none(),
            Condition::At(at) => observation.now >= at,
            Condition::Ready => observation.ready,
            Condition::LeaderChanges => since(observation.elections, self.before.elections) > 0,
            Condition::Writes(count) => since(observation.writes, self.before.writes) >= count,
            Condition::FaultsOver => observation.faults == 0,
        };
        if self.met.is_none() && is_met {
            let begins = match trigger.condition {
                Condition::Next => self.before.now,
                Condition::At(at) => at,
                _ => observation.now,
            };
            self.met = Some(begins);
        }
        let is_due = self.met.is_some_and(|met| observation.now >= met + trigger.wait);
        is_due.then_some(self.next)
    }

    /// Records that the calls for which the next step waits have been made.
    pub fn calls_made(&mut self, now: Duration) {
        self.met.get_or_insert(now);
    }

    /// Records that the step that was due has begun.
    pub fn begun(&mut self, observation: &ClusterObservation) {
        *self =
            StepScheduler { next: self.next + 1, before: *observation, met: None, refused: None };
    }

    /// Records why the step could not begin. It stays due.
    pub fn refused(&mut self, why: String) {
        self.refused = Some(why);
    }

    /// Returns the index of the next step, with the reason why it has not begun.
    pub fn waits_for(&self, scenario: &Scenario) -> Option<(usize, String)> {
        let step = scenario.steps.get(self.next)?;
        let why = match (&self.refused, &step.calls) {
            (Some(why), _) => why.clone(),
            (None, Some(calls)) => format!("it waits for {calls}"),
            (None, None) => format!("it waits for {}", step.trigger.condition),
        };
        Some((self.next, why))
    }
}
