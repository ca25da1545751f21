//! Results of a search so far, and the conclusion that follows from them.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::causes::{Cause, Groups};
use crate::classification::{FailureKind, classify};
use crate::findings::{self, Finding};
use crate::options::SearchOptions;
use crate::planner::Coverage;
use crate::record::{Ending, Outcome, RunRecord};
use crate::runner::RunName;
use crate::scenarios::describe;
use kvraft_scenario::Scenario;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Passed,
    Failed,
    FailsWithoutFaults,
    NotTested,
}

kvraft_text::impl_words!(Verdict: Passed = "passed", Failed = "failed",
    FailsWithoutFaults = "fails-without-faults", NotTested = "not-tested");

/// Reason for the verdict.
#[derive(Clone, Debug)]
pub enum Conclusion {
    /// The shown run had no faults, and did not pass.
    NotPassedWithoutFaults,
    /// No plan meets the command's calls.
    NoFaultApplies,
    /// The command has failed under faults. `ending` is that of the run before any reduction.
    Failed {
        run: RunName,
        ending: Ending,
        failure: FailureKind,
    },
    /// No run has failed, but their calls show findings that the options do not allow.
    ForbiddenFindings,
    NoFailure,
    /// The runs so far prove nothing, because the search could not go on.
    Abandoned,
}

#[derive(Clone, Copy, Serialize)]
pub struct Reproduced {
    pub failures: u32,
    pub runs: u32,
}

/// Run that the report shows.
#[derive(Default)]
pub struct ShownRun {
    pub name: RunName,
    pub scenario: Scenario,
    pub run: RunRecord,
    pub findings: Vec<Finding>,
    /// Set if the run fails the test.
    pub failure: Option<FailureKind>,
}

impl ShownRun {
    pub fn faults(&self) -> Vec<String> {
        self.scenario.steps.iter().map(describe).collect()
    }

    /// Returns a value that is greater for a run that deserves the report more.
    fn interest(&self) -> (Option<FailureKind>, bool) {
        (self.failure, self.findings.iter().any(|finding| finding.suspicious))
    }

    /// Returns `None` if the command has not failed, or if nothing can explain its failure.
    pub fn cause(&self) -> Option<Cause> {
        Some(match (classify(&self.run)?, findings::cause(&self.findings)) {
            (FailureKind::GaveUp, _) => Cause::GaveUp,
            (_, Some(finding)) => Cause::Finding(finding.clone()),
            (failure, None) => {
                let words = self.scenario.steps.first()?.text.split(' ').take(2);
                Cause::Unknown { failure, fault: Vec::from_iter(words).join(" ") }
            }
        })
    }
}

/// Numbers of the runs with faults.
#[derive(Clone, Copy, Default)]
pub struct Counts {
    pub all: u32,
    pub passed: u32,
    /// Runs in which the command has stopped at an injected error, as the options allow.
    pub gave_up: u32,
    pub not_fired: u32,
}

/// Results of the runs so far. They stay valid if the search ends early.
pub struct Results<'o> {
    pub options: &'o SearchOptions,
    pub shown: ShownRun,
    pub counts: Counts,
    pub failures: Groups,
    pub suspicious: Groups,
    pub reproduced: Option<Reproduced>,
    pub coverage: Option<Coverage>,
    /// `None` while further runs can change it.
    conclusion: Option<Conclusion>,
}

impl<'o> Results<'o> {
    pub fn new(options: &'o SearchOptions) -> Results<'o> {
        Results {
            options,
            shown: ShownRun::default(),
            counts: Counts::default(),
            failures: Groups::default(),
            suspicious: Groups::default(),
            reproduced: None,
            coverage: None,
            conclusion: None,
        }
    }

    /// Returns the conclusion of the search, or else the one from its runs so far.
    pub fn conclusion(&self) -> Conclusion {
        let ShownRun { name, run, failure, .. } = &self.shown;
        if let Some(conclusion) = &self.conclusion {
            conclusion.clone()
        } else if let Some(failure) = *failure {
            Conclusion::Failed { run: name.clone(), ending: run.ending(), failure }
        } else if self.options.fail_on_findings && self.suspicious.runs() > 0 {
            Conclusion::ForbiddenFindings
        } else {
            Conclusion::NoFailure
        }
    }

    pub fn verdict(&self) -> Verdict {
        match self.conclusion() {
            Conclusion::Failed { .. } | Conclusion::ForbiddenFindings => Verdict::Failed,
            Conclusion::NotPassedWithoutFaults if self.shown.run.outcome().is_failure() => {
                Verdict::FailsWithoutFaults
            }
            Conclusion::NoFailure if self.is_tested() => Verdict::Passed,
            _ => Verdict::NotTested,
        }
    }

    fn is_tested(&self) -> bool {
        let Counts { passed, gave_up, not_fired, .. } = self.counts;
        // Some planned faults are bound to miss, but each fault of a written scenario must fire.
        passed + gave_up > 0 && (not_fired == 0 || !self.options.has_given_faults)
    }

    /// Concludes a search that has lost a part of its setting, such as the API server. A failure
    /// that the search had already confirmed still stands.
    pub fn abandon(&mut self) {
        if self.conclusion.is_none() || self.verdict() != Verdict::Failed {
            self.conclude(Conclusion::Abandoned);
            self.shown = ShownRun::default();
        }
    }

    /// Counts a run, and shows it unless an earlier one deserves the report more.
    pub(crate) fn add(&mut self, added: ShownRun) {
        if !added.scenario.steps.is_empty() {
            self.counts.all += 1;
            match added.run.outcome() {
                Outcome::Passed => self.counts.passed += 1,
                Outcome::NeverConnected | Outcome::NotFired => self.counts.not_fired += 1,
                Outcome::Failed | Outcome::Hung if added.failure.is_none() => {
                    self.counts.gave_up += 1;
                }
                Outcome::Failed | Outcome::Hung => {}
            }
            if let Some(cause) = added.cause() {
                self.failures.add(cause, added.faults());
            }
        }
        let mut kinds = BTreeSet::new();
        for finding in &added.findings {
            if finding.suspicious && kinds.insert(finding.kind) {
                self.suspicious.add(Cause::Finding(finding.clone()), added.faults());
            }
        }
        if added.interest() > self.shown.interest() || self.shown.interest() == (None, false) {
            self.shown = added;
        }
    }

    /// Shows a smaller scenario with the same failure.
    pub(crate) fn show_reduced(
        &mut self,
        scenario: &Scenario,
        run: RunRecord,
        findings: Vec<Finding>,
    ) {
        self.shown.failure = classify(&run);
        self.shown.scenario = scenario.clone();
        self.shown.run = run;
        self.shown.findings = findings;
    }

    pub(crate) fn conclude(&mut self, conclusion: Conclusion) {
        self.conclusion = Some(conclusion);
    }

    /// Concludes from a run that had no faults, and did not pass.
    pub(crate) fn conclude_without_faults(
        &mut self,
        name: RunName,
        scenario: Scenario,
        run: RunRecord,
    ) {
        self.conclude(Conclusion::NotPassedWithoutFaults);
        self.shown = ShownRun { name, scenario, run, ..ShownRun::default() };
        self.failures = Groups::default();
    }
}
