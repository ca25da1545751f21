//! Shrinks the schedule of a failed run.
//!
//! # The problem
//! A failed run has a hundred faults, five clients and seven nodes, and almost all of them have
//! nothing to do with the failure. A trace of such a run is too long to read.
//!
//! # The rule
//! Remove a part of the schedule and run it again. If the same property is violated, the part did
//! not matter. Otherwise, put it back. Large parts are tried first, then smaller ones, until no
//! single part can be removed (Zeller's delta debugging). The violation of another property does
//! not count, because it is a different failure.
//!
//! # Caveats
//! The result is small, but not minimal: removing a part changes the random choices in the rest.
//! The number of runs is limited.
//!
//! The steps and the duration of a scenario stay as its author wrote them. Only its clients and
//! settings are reduced. All expectations belong to one property, so in a scenario the same
//! expectation (by its line) must fail.

use std::time::Duration;

use super::schedule::{Schedule, SimFault, Target};
use super::{Algorithm, Report, Simulate};
use kvraft_types::{Instant, NodeId};

/// Maximum number of runs spent on one failure.
pub const MAX_RUNS: usize = 600;

struct Shrinker<'a> {
    algorithm: Algorithm,
    best: Schedule,
    report: Report,
    signature: (&'static str, Option<String>),
    runs: usize,
    progress: &'a mut dyn FnMut(usize),
}

/// Returns the smallest schedule found that violates the same property as `schedule`, with its
/// report. Returns `None` if nothing is violated. `progress` receives the number of runs so far.
pub fn shrink(
    algorithm: Algorithm,
    schedule: Schedule,
    progress: &mut dyn FnMut(usize),
) -> Option<(Schedule, Report)> {
    let report = algorithm.run_schedule(schedule.clone(), false);
    let signature = failure_signature(&schedule, &report)?;
    let mut shrinking =
        Shrinker { algorithm, best: schedule, report, signature, runs: 0, progress };
    loop {
        let before = shrinking.best.clone();
        shrinking.shorten();
        shrinking.drop_faults();
        shrinking.drop_clients();
        shrinking.drop_nodes();
        shrinking.simplify();
        if shrinking.best == before || shrinking.runs >= MAX_RUNS {
            let traced = algorithm.run_schedule(shrinking.best.clone(), true);
            return Some((shrinking.best, traced));
        }
    }
}

/// Returns the violated property and, in a scenario, the position of the failed expectation.
fn failure_signature(
    schedule: &Schedule,
    report: &Report,
) -> Option<(&'static str, Option<String>)> {
    let (broken, _) = report.broken.as_ref()?;
    let position = |how: &str| how.split(": ").next().unwrap_or_default().to_owned();
    Some((broken.rule.name, schedule.scenario.is_some().then(|| position(&broken.how))))
}

/// Replaces the nodes after `last` as a run does, so that the fault says what happens.
fn limit_nodes(fault: &mut SimFault, last: NodeId) {
    if let SimFault::Split { group } = fault {
        group.retain(|id| *id <= last);
    }
    for target in fault.targets_mut() {
        if let Target::Node(id) = target {
            *id = last.min(*id);
        }
    }
}

impl Shrinker<'_> {
    /// Runs a candidate and keeps it if it violates the same property. Returns true if it was kept.
    fn accept(&mut self, candidate: Schedule) -> bool {
        if candidate == self.best || self.runs >= MAX_RUNS {
            return false;
        }
        self.runs += 1;
        (self.progress)(self.runs);
        let report = self.algorithm.run_schedule(candidate.clone(), false);
        let same = failure_signature(&candidate, &report).as_ref() == Some(&self.signature);
        if same {
            self.best = candidate;
            self.report = report;
        }
        same
    }

    /// Shortens the run, because events after the violation do not matter.
    fn shorten(&mut self) {
        if self.best.scenario.is_some() {
            return;
        }
        let Some((_, Instant(at))) = &self.report.broken else { return };
        let at = *at + Duration::from_millis(1);
        if at < self.best.duration {
            let candidate = Schedule { duration: at, ..self.best.clone() };
            self.accept(candidate);
        }
        for share in [2, 4, 8] {
            let duration = self.best.duration * (share - 1) / share;
            let candidate = Schedule { duration, ..self.best.clone() };
            self.accept(candidate);
        }
    }

    fn drop_faults(&mut self) {
        let mut size = self.best.faults.len().div_ceil(2);
        while size > 0 && self.runs < MAX_RUNS {
            let mut from = 0;
            while from < self.best.faults.len() {
                let mut candidate = self.best.clone();
                let to = (from + size).min(candidate.faults.len());
                candidate.faults.drain(from..to);
                if !self.accept(candidate) {
                    from += size;
                }
            }
            size /= 2;
        }
    }

    fn drop_clients(&mut self) {
        for position in (0..self.best.clients.len()).rev() {
            let mut candidate = self.best.clone();
            candidate.clients.remove(position);
            self.accept(candidate);
        }
        for position in 0..self.best.clients.len() {
            for operations in [1, 2, 5, 20, 100] {
                let mut candidate = self.best.clone();
                if candidate.clients[position].operations <= operations {
                    break;
                }
                candidate.clients[position].operations = operations;
                if self.accept(candidate) {
                    break;
                }
            }
        }
    }

    fn drop_nodes(&mut self) {
        let model = self.algorithm.fault_model();
        while model.tolerated(self.best.nodes as usize - 1) > 0 && self.best.scenario.is_none() {
            let mut candidate = Schedule { nodes: self.best.nodes - 1, ..self.best.clone() };
            let last = NodeId(candidate.nodes + candidate.spares);
            for fault in &mut candidate.faults {
                limit_nodes(&mut fault.what, last);
            }
            if !self.accept(candidate) {
                break;
            }
        }
    }

    /// Simplifies settings and faults where that does not affect the failure.
    fn simplify(&mut self) {
        let mut candidate = self.best.clone();
        candidate.setting.network.jitter = Duration::ZERO;
        self.accept(candidate);
        let mut candidate = self.best.clone();
        candidate.setting.value_bytes = 0;
        candidate.setting.keys = 1;
        self.accept(candidate);
        for position in 0..self.best.faults.len() {
            let mut candidate = self.best.clone();
            if candidate.faults[position].lasts < Duration::from_millis(2) {
                continue;
            }
            candidate.faults[position].lasts /= 2;
            self.accept(candidate);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_names_no_dropped_node() {
        let cut = |to| {
            let [from, to] = [1, to].map(|id| Target::Node(NodeId(id)));
            SimFault::Cut { from, to, both: true }
        };
        let mut faults = [cut(5), SimFault::Split { group: vec![NodeId(2), NodeId(4)] }];
        faults.iter_mut().for_each(|fault| limit_nodes(fault, NodeId(3)));
        assert_eq!(faults, [cut(3), SimFault::Split { group: vec![NodeId(2)] }]);
    }
}
