//! Observations of a run, for the evaluation of expectations. All times are measured from its
//! start.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::calls::CallSample;
use super::expectation::OperationKind;
use super::model::{ExpectationScope, Step};
use kvraft_types::NodeId;

/// Client operation that was answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answered {
    pub calls: OperationKind,
    pub called: Duration,
    pub answered: Duration,
}

/// Time in which an alert fired, for any number of nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertPeriod {
    pub name: String,
    pub pages: bool,
    pub period: Range<Duration>,
}

#[derive(Clone, Debug, Default)]
pub struct Alerts {
    /// In the order of their starts.
    pub periods: Vec<AlertPeriod>,
    /// Times at which no Prometheus could be asked.
    pub unmonitored: Vec<Duration>,
}

impl Alerts {
    pub fn were_monitored(&self, span: &Range<Duration>) -> bool {
        // A short period may lie between two attempts.
        let start = span.start.saturating_sub(Duration::from_secs(1));
        !self.unmonitored.iter().any(|time| (start..span.end).contains(time))
    }
}

/// Observations of a run.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// Duration of the run.
    pub lasted: Duration,
    /// Start of each step and end of its fault, if they happened.
    pub steps: Vec<(Option<Duration>, Option<Duration>)>,
    /// Indexes of the steps whose faults happen in one moment and have no end.
    pub momentary: BTreeSet<usize>,
    /// End and result of the operators' requests, by the indexes of their steps.
    pub results: BTreeMap<usize, (Duration, Result<String, String>)>,
    pub answered: Vec<Answered>,
    /// Calls of the workload and of each named client, in the order of their ends.
    pub calls: Vec<CallSample>,
    pub named_calls: BTreeMap<String, Vec<CallSample>>,
    pub alerts: Alerts,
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
    /// Creates the timeline of a run that starts now.
    pub fn new(steps: &[Step]) -> Timeline {
        let momentary = (0..steps.len()).filter(|index| steps[*index].is_momentary());
        Timeline {
            steps: vec![(None, None); steps.len()],
            momentary: momentary.collect(),
            ..Timeline::default()
        }
    }

    /// Records the start of a step.
    pub fn begun(&mut self, step: usize, now: Duration) {
        if let Some(times) = self.steps.get_mut(step) {
            times.0 = Some(now);
        }
    }

    /// Records the end of a step's fault.
    pub fn ended(&mut self, step: usize, now: Duration) {
        if let Some(times) = self.steps.get_mut(step)
            && !self.momentary.contains(&step)
        {
            times.1.get_or_insert(now);
        }
    }

    /// Records the result of a step's request.
    pub fn finished(&mut self, step: usize, now: Duration, result: Result<String, String>) {
        if step < self.steps.len() {
            self.results.insert(step, (now, result));
        }
    }

    /// Records that the cluster is ready, or that it is not.
    pub fn is_ready(&mut self, now: Duration, ready: bool) {
        if self.ready.last().is_none_or(|(_, last)| *last != ready) {
            self.ready.push((now, ready));
        }
    }

    /// Records the leader, or that there is none.
    pub fn leads(&mut self, now: Duration, leader: Option<NodeId>) {
        if self.leaders.last().is_none_or(|(_, last)| *last != leader) {
            self.leaders.push((now, leader));
        }
    }

    /// Records the number of voters.
    pub fn has_voters(&mut self, now: Duration, voters: u64) {
        if self.voters.last().is_none_or(|(_, last)| *last != voters) {
            self.voters.push((now, voters));
        }
    }

    /// Returns the start of the first step after `now`, or the end of the run if there is none.
    fn next_step(&self, after: usize, now: Duration) -> Duration {
        let begins = self.steps.iter().skip(after + 1).filter_map(|(begun, _)| *begun);
        begins.filter(|begun| *begun > now).min().unwrap_or(self.lasted)
    }

    /// Returns the time from the start of a step to that of the next one.
    pub fn until_next_step(&self, step: usize) -> Option<Range<Duration>> {
        let begun = self.steps.get(step)?.0?;
        Some(begun..self.next_step(step, begun).min(self.lasted)).filter(|span| !span.is_empty())
    }

    /// Returns the longest time in a period in which no such operation was answered.
    pub fn longest_gap(&self, calls: OperationKind, span: &Range<Duration>) -> Duration {
        let answers = self.answered.iter().filter(|call| call.calls == calls);
        let answers = answers.map(|call| call.answered).filter(|time| span.contains(time));
        let mut times = Vec::from_iter(answers.chain([span.start, span.end]));
        times.sort_unstable();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// Returns the start and the end of a period, if it took place. The period ends with the run at
    /// the latest.
    pub fn span(&self, of: ExpectationScope) -> Option<Range<Duration>> {
        let (start, end) = match of {
            ExpectationScope::Whole => (Duration::ZERO, self.lasted),
            ExpectationScope::Step(step) => {
                let (begun, ended) = *self.steps.get(step)?;
                let begun = begun?;
                (begun, ended.unwrap_or_else(|| self.next_step(step, begun)))
            }
            ExpectationScope::After(step) => {
                let ended = self.steps.get(step)?.1?;
                (ended, self.next_step(step, ended))
            }
        };
        let span = start..end.min(self.lasted);
        (!span.is_empty()).then_some(span)
    }
}
