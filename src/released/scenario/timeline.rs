//! The observations of a run, for a scenario in its released shape.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::{ExpectationScope, Scenario};
pub use kvraft_scenario::Answered;
use kvraft_scenario::timeline as current;
use kvraft_sim::released_scenario::to_current;
use kvraft_types::NodeId;

/// Observations of a run.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// Duration of the run.
    pub lasted: Duration,
    /// Start of each step and end of its fault, if they happened.
    pub steps: Vec<(Option<Duration>, Option<Duration>)>,
    /// Indexes of the steps whose faults happen in one moment and have no end.
    pub momentary: BTreeSet<usize>,
    pub answered: Vec<Answered>,
    /// Time and winner of each election.
    pub elections: Vec<(Duration, NodeId)>,
    /// Changes of the leader; `None` if there was no leader.
    pub leaders: Vec<(Duration, Option<NodeId>)>,
    /// Changes between ready and not ready.
    pub ready: Vec<(Duration, bool)>,
    /// Changes of the number of voters.
    pub voters: Vec<(Duration, u64)>,
    /// True if all replicas reached the same state. `None` if that was not checked.
    pub replicas_equal: Option<bool>,
    /// True if the history is correct. `None` if that could not be decided.
    pub verdict: Option<bool>,
}

impl Timeline {
    pub fn new(scenario: &Scenario) -> Timeline {
        Timeline::from_current(current::Timeline::new(&to_current(scenario)))
    }

    pub fn begun(&mut self, step: usize, now: Duration) {
        self.update(|timeline| timeline.begun(step, now));
    }

    pub fn ended(&mut self, step: usize, now: Duration) {
        self.update(|timeline| timeline.ended(step, now));
    }

    pub fn is_ready(&mut self, now: Duration, ready: bool) {
        self.update(|timeline| timeline.is_ready(now, ready));
    }

    pub fn leads(&mut self, now: Duration, leader: Option<NodeId>) {
        self.update(|timeline| timeline.leads(now, leader));
    }

    pub fn has_voters(&mut self, now: Duration, voters: u64) {
        self.update(|timeline| timeline.has_voters(now, voters));
    }

    pub fn span(&self, of: ExpectationScope) -> Option<Range<Duration>> {
        let steps = self.steps.clone();
        current::Timeline { lasted: self.lasted, steps, ..current::Timeline::default() }.span(of)
    }

    fn update(&mut self, change: impl FnOnce(&mut current::Timeline)) {
        let mut timeline = std::mem::take(self).into_current();
        change(&mut timeline);
        *self = Timeline::from_current(timeline);
    }

    pub(crate) fn from_current(timeline: current::Timeline) -> Timeline {
        Timeline {
            lasted: timeline.lasted,
            steps: timeline.steps,
            momentary: timeline.momentary,
            answered: timeline.answered,
            elections: timeline.elections,
            leaders: timeline.leaders,
            ready: timeline.ready,
            voters: timeline.voters,
            replicas_equal: timeline.replicas_equal,
            verdict: timeline.verdict,
        }
    }

    pub(crate) fn into_current(self) -> current::Timeline {
        current::Timeline {
            lasted: self.lasted,
            steps: self.steps,
            momentary: self.momentary,
            answered: self.answered,
            elections: self.elections,
            leaders: self.leaders,
            ready: self.ready,
            voters: self.voters,
            replicas_equal: self.replicas_equal,
            verdict: self.verdict,
        }
    }
}
