//! A run with all that the search knows about it.

use serde::Serialize;

use crate::search::accepted::{AcceptedFailures, Observed};
use crate::search::causes::{Cause, Group};
use crate::search::complaint::complaints;
use crate::search::findings::{self, Finding, FindingKind};
use crate::search::questions::{Advice, FailureKind};
use crate::search::record::RunRecord;
use crate::search::recovery;
use crate::search::runner::RunName;
use crate::search::scenarios::describe;
use crate::search::timeline;
use kvraft_chaos::scenario::Scenario;
use kvraft_chaos::scenario::action::StepAction;

/// Number of the lines of output that explain a failure.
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

    /// Returns false if the run has shown that more time does not help. A hold has shown that, but
    /// the wait for a silent service may have been too short to tell.
    pub(crate) fn may_recover(&self) -> bool {
        self.run.kubernetes.is_some() && !self.findings.iter().any(|finding| finding.suspicious)
    }

    /// Returns a value that is greater for a run that deserves the report more.
    pub(crate) fn interest(&self) -> (Option<FailureKind>, bool) {
        (self.failure, self.findings.iter().any(|finding| finding.suspicious))
    }

    /// Returns `None` if the command has not failed.
    pub fn cause(&self) -> Option<Cause> {
        let failure = self.failure?;
        let observed =
            if self.run.kubernetes.is_none() { recovery::describe(&self.run) } else { None };
        Some(match findings::cause(&self.findings) {
            _ if failure == FailureKind::GaveUp => Cause::GaveUp,
            _ if let Some(advice) = self.advice => Cause::Advice(advice),
            _ if let Some(report) = &self.run.first_failure.crash => Cause::Crash(report.clone()),
            // The program's reaction to a lost lease says more than the loss.
            Some(finding) if finding.kind != FindingKind::LeaseLost || observed.is_none() => {
                Cause::Finding(finding.clone())
            }
            _ => {
                let words = self.scenario.steps.first()?.text.split(' ').take(2);
                Cause::Unknown { failure, fault: Vec::from_iter(words).join(" "), observed }
            }
        })
    }

    /// Returns the run's failure as a group, or else its most suspicious finding.
    pub fn bug(&self) -> Option<Group> {
        let finding = || findings::cause(&self.findings).cloned().map(Cause::Finding);
        Some(self.group(self.cause().or_else(finding)?))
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

    /// Returns a group with only this run.
    pub fn group(&self, cause: Cause) -> Group {
        let has_message = self.failure.is_some_and(|kind| kind != FailureKind::Hang)
            && !matches!(cause, Cause::ServiceExit { .. });
        let complaint = has_message.then(|| complaints(&self.run).remove(0));
        let found = if let Cause::Finding(finding) = &cause { Some(finding.micros) } else { None };
        Group {
            cause,
            runs: 1,
            faults: self.faults(),
            test: self.test(),
            file: self.file.clone(),
            message: complaint.map(|it| it.headline).filter(|line| !line.is_empty()),
            calls: timeline::decisive_calls(&self.run, found),
            output: self.run.last_lines(None, SHOWN_LINES),
            remark: None,
            scenario: self.scenario.clone(),
            entry: self.entry(),
        }
    }
}
