//! A run with all that the search knows about it.

use serde::Serialize;

use crate::accepted::{AcceptedFailures, Observed};
use crate::causes::{Cause, Group};
use crate::classification::{FailureKind, crash};
use crate::complaint::complaints;
use crate::findings::{self, Finding};
use crate::questions::Advice;
use crate::record::RunRecord;
use crate::recovery;
use crate::runner::RunName;
use crate::scenarios::describe;
use crate::timeline;
use kvraft_scenario::Scenario;
use kvraft_scenario::action::StepAction;

/// Numbers of the calls and of the lines of output that explain a failure.
const SHOWN_CALLS: usize = 6;
pub const SHOWN_LINES: usize = 10;

#[derive(Clone, Copy, Default, Serialize)]
pub struct Reproduced {
    pub failures: u32,
    pub runs: u32,
}

#[derive(Default)]
pub struct ShownRun {
    pub name: RunName,
    /// Position of its case in the search.
    pub(crate) case: usize,
    /// File of the given scenario.
    pub file: Option<String>,
    pub scenario: Scenario,
    pub run: RunRecord,
    pub findings: Vec<Finding>,
    /// In the results, this is set only if the run fails the test.
    pub failure: Option<FailureKind>,
    pub advice: Option<Advice>,
    pub reproduced: Option<Reproduced>,
    /// The test's complaints in the repetitions, which show what differs from run to run.
    pub(crate) repeated_headlines: Vec<String>,
}

impl ShownRun {
    pub fn faults(&self) -> Vec<String> {
        self.scenario.steps.iter().map(describe).collect()
    }

    pub fn services_under_faults(&self) -> impl Iterator<Item = &String> {
        self.run.services.iter().filter(|service| {
            self.scenario.steps.iter().any(|step| match &step.action {
                StepAction::ClientFault(it) => it.clients.iter().any(|it| it.client == **service),
                StepAction::ServiceFault(it) => it.service == **service,
                action => !matches!(action, StepAction::Heal(_)),
            })
        })
    }

    /// Returns a value that is greater for a run that deserves the report more.
    pub(crate) fn interest(&self) -> (Option<FailureKind>, bool) {
        (self.failure, self.findings.iter().any(|finding| finding.suspicious))
    }

    /// Returns `None` if the command has not failed.
    pub fn cause(&self) -> Option<Cause> {
        Some(match (self.failure?, findings::cause(&self.findings)) {
            (FailureKind::GaveUp, _) => Cause::GaveUp,
            _ if let Some(advice) = self.advice => Cause::Advice(advice),
            _ if let Some(report) = crash(&self.run) => Cause::Crash(report.to_owned()),
            (_, Some(finding)) => Cause::Finding(finding.clone()),
            (failure, None) => {
                let words = self.scenario.steps.first()?.text.split(' ').take(2);
                let observed = self.run.kubernetes.is_none().then(|| recovery::describe(&self.run));
                Cause::Unknown {
                    failure,
                    fault: Vec::from_iter(words).join(" "),
                    observed: observed.flatten(),
                }
            }
        })
    }

    /// Returns the test that has run alone, or else the first one that has failed.
    pub fn test(&self) -> Option<String> {
        let failed = || self.run.failed_tests().next().map(|(test, _)| test.to_string());
        self.scenario.test.clone().or_else(failed)
    }

    /// Returns the run's failures, or else its suspicious findings.
    pub fn observed(&self) -> Vec<Observed> {
        let Some(failure) = self.failure else {
            let suspicious = self.findings.iter().filter(|finding| finding.suspicious);
            return suspicious.map(|finding| Observed::finding(&self.scenario, finding)).collect();
        };
        let findings = if failure == FailureKind::GaveUp { &[][..] } else { &self.findings };
        Observed::failures(&self.scenario, &self.run, failure, findings)
    }

    /// Returns the entries that accept the run, once they have a reason.
    pub fn entry(&self) -> String {
        AcceptedFailures::text_for(&self.observed(), &self.repeated_headlines)
    }

    /// Returns a line for each of the calls around the first one that a fault has met.
    pub fn calls_at_the_fault(&self) -> Vec<String> {
        let Some(hit) = self.run.first_hit() else { return Vec::new() };
        let mut entries = timeline::entries(&self.run);
        entries.sort_by_key(|entry| entry.ended_micros);
        let first = entries.partition_point(|entry| entry.ended_micros < hit).saturating_sub(1);
        let line = |entry: &timeline::Entry<'_>| {
            format!("{:.2}s {}", self.run.offset(entry.ended_micros).as_secs_f64(), entry.text)
        };
        entries[first..].iter().take(SHOWN_CALLS).map(line).collect()
    }

    /// Returns the first complaint of a Go test, which may have logged much more since then.
    pub fn first_complaint(&self) -> Option<String> {
        self.run.first_failure.place.is_some().then(|| complaints(&self.run).remove(0).headline)
    }

    /// Returns a group with only this run.
    pub fn group(&self, cause: Cause) -> Group {
        let has_message = self.failure.is_some_and(|kind| kind != FailureKind::Hang)
            && !matches!(cause, Cause::ServiceExit { .. });
        let complaint = has_message.then(|| complaints(&self.run).remove(0));
        Group {
            cause,
            runs: 1,
            faults: self.faults(),
            test: self.test(),
            file: self.file.clone(),
            message: complaint.map(|it| it.headline).filter(|line| !line.is_empty()),
            calls: self.calls_at_the_fault(),
            output: self.run.last_lines(None, SHOWN_LINES),
            remark: None,
            scenario: self.scenario.clone(),
            entry: self.entry(),
        }
    }
}
