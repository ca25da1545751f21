//! Results of a search so far, and the conclusion that follows from them.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::search::accepted::Observed;
use crate::search::assessment::{Assessment, Skip};
use crate::search::causes::{Cause, Group, Groups};
use crate::search::options::SearchOptions;
use crate::search::planner::Coverage;
use crate::search::questions::FailureKind;
use crate::search::record::{Ending, Outcome, RunRecord};
use crate::search::runner::{RunName, RunRequest};
use crate::search::shown_run::ShownRun;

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
    /// More than half of a suite's tests fail without faults.
    MostTestsFail {
        failing: usize,
    },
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

/// Numbers of the runs with faults.
#[derive(Clone, Copy, Default)]
pub struct Counts {
    pub all: u32,
    pub passed: u32,
    /// Runs in which the command has stopped at an injected error, as the options allow.
    pub gave_up: u32,
    /// Runs whose failure is only a reason for advice.
    pub advised: u32,
    pub accepted: u32,
    pub unconfirmed: u32,
    pub failed: u32,
    pub not_fired: u32,
}

impl Counts {
    fn add(&mut self, run: &RunRecord, assessment: &Assessment) {
        self.all += 1;
        let count = match assessment {
            Assessment::NoFailure if run.outcome() == Outcome::Passed => &mut self.passed,
            Assessment::NoFailure => &mut self.not_fired,
            Assessment::Allowed => &mut self.gave_up,
            Assessment::Advice => &mut self.advised,
            Assessment::Accepted(_) => &mut self.accepted,
            Assessment::Unconfirmed(_) => &mut self.unconfirmed,
            Assessment::Confirmed => &mut self.failed,
        };
        *count += 1;
    }

    /// Returns true if some run shows how the program behaves under a fault.
    pub fn has_met_a_fault(&self) -> bool {
        self.passed + self.gave_up + self.advised + self.accepted + self.failed > 0
    }
}

/// Results of one test, or of the whole command, under one given scenario.
pub struct CaseResult {
    pub test: Option<String>,
    /// File of the given scenario.
    pub file: Option<String>,
    pub skip: Option<Skip>,
    pub counts: Counts,
}

/// First round that some tests have not finished, with an estimate of all that it needs.
#[derive(Clone, Copy, Serialize)]
pub struct UnfinishedRound {
    pub tests: usize,
    /// Number of runs with faults.
    pub runs: u32,
    pub minutes: u64,
}

/// Results of the runs so far. They stay valid if the search ends early.
pub struct Results<'o> {
    pub options: &'o SearchOptions,
    pub shown: ShownRun,
    pub counts: Counts,
    pub cases: Vec<CaseResult>,
    pub failures: Groups,
    pub advice: Groups,
    pub accepted: Groups,
    pub unconfirmed: Groups,
    pub suspicious: Groups,
    pub service_exits: Groups,
    /// Positions of the accepted failures that have occurred.
    pub used_entries: BTreeSet<usize>,
    pub coverage: Option<Coverage>,
    /// True if some run has connected to the cluster.
    pub has_connected: bool,
    /// True if a failure has ended the search before its time.
    pub has_stopped_early: bool,
    pub unfinished_round: Option<UnfinishedRound>,
    /// `None` while further runs can change it.
    conclusion: Option<Conclusion>,
}

impl<'o> Results<'o> {
    pub fn new(options: &'o SearchOptions) -> Results<'o> {
        Results {
            options,
            shown: ShownRun::default(),
            counts: Counts::default(),
            cases: Vec::new(),
            failures: Groups::default(),
            advice: Groups::default(),
            accepted: Groups::default(),
            unconfirmed: Groups::default(),
            suspicious: Groups::default(),
            service_exits: Groups::default(),
            used_entries: BTreeSet::new(),
            coverage: None,
            has_connected: false,
            has_stopped_early: false,
            unfinished_round: None,
            conclusion: None,
        }
    }

    /// Returns the conclusion of the search, or else the one from its runs so far.
    pub fn conclusion(&self) -> Conclusion {
        let ShownRun { name, run, failure, .. } = &self.shown;
        let failing =
            self.cases.iter().filter(|it| it.skip == Some(Skip::FailsWithoutFaults)).count();
        if let Some(conclusion) = &self.conclusion {
            conclusion.clone()
        } else if let Some(failure) = *failure {
            Conclusion::Failed { run: name.clone(), ending: run.ending(), failure }
        } else if self.options.fail_on_findings && self.suspicious.runs() > 0 {
            Conclusion::ForbiddenFindings
        } else if failing * 2 > self.cases.len() {
            Conclusion::MostTestsFail { failing }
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
            Conclusion::MostTestsFail { .. } => Verdict::FailsWithoutFaults,
            Conclusion::NoFailure if self.is_tested() => Verdict::Passed,
            _ => Verdict::NotTested,
        }
    }

    fn is_tested(&self) -> bool {
        self.counts.has_met_a_fault()
            && self.untested_files().is_empty()
            && self.unfinished_round.is_none()
    }

    /// Returns the given scenarios that have tested nothing. Some planned faults are bound to miss,
    /// but each fault of a written scenario must fire.
    pub fn untested_files(&self) -> Vec<&str> {
        let mut files = BTreeMap::<&str, bool>::new();
        for CaseResult { file, counts, .. } in &self.cases {
            if let Some(file) = file {
                let is_tested = counts.has_met_a_fault() && counts.not_fired == 0;
                *files.entry(file).or_default() |= is_tested;
            }
        }
        files.into_iter().filter(|(_, is_tested)| !is_tested).map(|(file, _)| file).collect()
    }

    /// Concludes a search that has lost a part of its setting, such as the API server. A failure
    /// that the search had already confirmed still stands.
    pub fn abandon(&mut self) {
        if self.conclusion.is_none() || self.verdict() != Verdict::Failed {
            self.conclude(Conclusion::Abandoned);
            self.shown = ShownRun::default();
        }
    }

    /// Counts a run with faults, and shows it unless an earlier one deserves the report more.
    pub(crate) fn add(&mut self, mut added: ShownRun, assessment: &Assessment) {
        self.counts.add(&added.run, assessment);
        self.cases[added.case].counts.add(&added.run, assessment);
        if let Some(cause) = added.cause() {
            self.add_failure(added.group(cause), assessment);
        }
        self.add_service_exits(&added);
        match assessment {
            Assessment::NoFailure | Assessment::Allowed => {
                added.failure = None;
                self.remove_accepted_findings(&mut added);
            }
            Assessment::Confirmed => {}
            // Their findings belong to a failure that does not count.
            Assessment::Advice | Assessment::Accepted(_) | Assessment::Unconfirmed(_) => {
                added.failure = None;
                added.findings.clear();
            }
        }
        let mut kinds = BTreeSet::new();
        for finding in &added.findings {
            if finding.suspicious && kinds.insert(finding.kind) {
                let group = added.group(Cause::Finding(finding.clone()));
                self.suspicious.add(Group { message: None, ..group });
            }
        }
        self.show(added);
    }

    pub(crate) fn show(&mut self, run: ShownRun) {
        if run.interest() > self.shown.interest() || self.shown.interest() == (None, false) {
            self.shown = run;
        }
    }

    fn add_failure(&mut self, group: Group, assessment: &Assessment) {
        match assessment {
            Assessment::Advice => self.advice.add(group),
            Assessment::Accepted(entries) => self.add_accepted(group, entries),
            Assessment::Unconfirmed(doubt) => {
                self.unconfirmed.add(Group { remark: Some(doubt.to_string()), ..group });
            }
            _ => self.failures.add(group),
        }
    }

    fn add_accepted(&mut self, group: Group, entries: &BTreeSet<usize>) {
        let reasons = entries.iter().map(|it| self.options.accepted.entries[*it].reason.as_str());
        self.accepted.add(Group { remark: Some(Vec::from_iter(reasons).join("; ")), ..group });
        self.used_entries.extend(entries);
    }

    fn remove_accepted_findings(&mut self, run: &mut ShownRun) {
        for finding in std::mem::take(&mut run.findings) {
            let observed = Observed::finding(&run.scenario, &finding);
            match self.options.accepted.matching(&[observed]) {
                Some(entries) => self.add_accepted(run.group(Cause::Finding(finding)), &entries),
                None => run.findings.push(finding),
            }
        }
    }

    fn add_service_exits(&mut self, added: &ShownRun) {
        let mut seen = BTreeSet::new();
        for exit in added.run.service_exits.iter().filter(|it| seen.insert((&it.service, it.code)))
        {
            let last_line = added.run.last_line_before(exit).map(str::to_owned);
            let service = exit.service.clone();
            let cause = Cause::ServiceExit { service, code: exit.code, last_line };
            self.service_exits.add(added.group(cause));
        }
    }

    pub(crate) fn conclude(&mut self, conclusion: Conclusion) {
        self.conclusion = Some(conclusion);
    }

    /// Concludes from a run that had no faults, and did not pass.
    pub(crate) fn conclude_without_faults(&mut self, request: RunRequest, run: RunRecord) {
        self.conclude(Conclusion::NotPassedWithoutFaults);
        let RunRequest { name, scenario, .. } = request;
        self.shown = ShownRun { name, scenario, run, ..ShownRun::default() };
        self.failures = Groups::default();
        self.unconfirmed = Groups::default();
    }
}
