//! Results of `kvctl chaos test`: its text, JSON and files.

use std::collections::BTreeSet;

use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};
use serde::Serialize;
use serde_json::{Value, json};

use super::files::Files;
use super::groups::Groups;
use super::options::Test;
use crate::check::render::write_junit;
use crate::command_line::quote;
use crate::experiment::output_files;
use crate::failure::Failure;
use crate::output::{self, Format};
use kvraft_scenario::Scenario;
use kvraft_scenario::write::steps_to_toml;
use kvraft_text::units::short_duration;
use kvraft_trial::application::classification::{FailureKind, classify};
use kvraft_trial::application::findings::{self, Finding};
use kvraft_trial::application::plan::describe;
use kvraft_trial::application::planner::Coverage;
use kvraft_trial::application::record::{Outcome, RunRecord};
use kvraft_trial::application::report::Report;

/// Number of a failed command's last lines that are printed.
const SHOWN_LINES: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    Passed,
    Failed,
    FailsWithoutFaults,
    NotTested,
}

#[derive(Clone, Copy, Serialize)]
pub struct Reproduced {
    pub failures: u32,
    pub runs: u32,
}

/// Run that the report shows.
#[derive(Default)]
struct ShownRun {
    name: String,
    scenario: Scenario,
    run: RunRecord,
    findings: Vec<Finding>,
    /// Set if the run fails the test.
    failure: Option<FailureKind>,
}

impl ShownRun {
    fn faults(&self) -> Vec<String> {
        self.scenario.steps.iter().map(describe).collect()
    }

    /// Returns a value that is greater for a run that deserves the report more.
    fn interest(&self) -> (Option<FailureKind>, bool) {
        (self.failure, self.findings.iter().any(|it| it.suspicious))
    }

    /// Returns the kind of the failure's cause, and a sentence about it.
    fn cause(&self) -> Option<(String, String)> {
        let kind = classify(&self.run)?;
        Some(match (kind, findings::cause(&self.findings)) {
            (FailureKind::GaveUp, _) => {
                ("gave-up".to_owned(), "the command stopped at an injected error".to_owned())
            }
            (_, Some(finding)) => (finding.kind.to_owned(), finding.text.clone()),
            (_, None) => {
                let fault = self.scenario.steps.first()?.text.split(' ').take(2);
                let text = format!("{kind} after the fault; the calls show no known pattern");
                (format!("{kind} after {}", Vec::from_iter(fault).join(" ")), text)
            }
        })
    }
}

/// Numbers of the runs with faults.
#[derive(Default)]
struct Counts {
    all: u32,
    passed: u32,
    gave_up: u32,
    not_fired: u32,
}

pub struct Results<'t> {
    pub verdict: Verdict,
    pub seed: u64,
    pub reproduced: Option<Reproduced>,
    pub coverage: Option<Coverage>,
    /// Empty until the search has come to a conclusion.
    summary: String,
    /// Last lines of an API server that has ended.
    server_log: String,
    shown: ShownRun,
    counts: Counts,
    failures: Groups,
    suspicious: Groups,
    runs: Vec<Value>,
    suite: TestSuite,
    format: Format,
    test: &'t Test,
    files: Files,
}

impl<'t> Results<'t> {
    pub fn new(format: Format, test: &'t Test) -> Result<Results<'t>, Failure> {
        let seed = test.seed.unwrap_or_else(|| rand::random::<u32>().into());
        let results = Results {
            verdict: Verdict::NotTested,
            seed,
            reproduced: None,
            coverage: None,
            summary: String::new(),
            server_log: String::new(),
            shown: ShownRun::default(),
            counts: Counts::default(),
            failures: Groups::default(),
            suspicious: Groups::default(),
            runs: Vec::new(),
            suite: TestSuite::new("runs"),
            format,
            test,
            files: Files::choose(test, seed)?,
        };
        if test.scenario.is_none() {
            results.print(format!("seed {seed}"))?;
        }
        Ok(results)
    }

    /// Prints a line, unless the output is for a program.
    pub fn print(&self, line: impl AsRef<str>) -> Result<(), Failure> {
        if self.format == Format::Table { output::line(line) } else { Ok(()) }
    }

    pub fn has_runs(&self) -> bool {
        !self.runs.is_empty()
    }

    /// Returns the most serious failure so far.
    pub fn failure(&self) -> Option<FailureKind> {
        self.shown.failure
    }

    /// Returns the scenario and the exit code of that failure.
    pub fn shown_failure(&self) -> (Scenario, Option<i32>) {
        (self.shown.scenario.clone(), self.shown.run.exit_code)
    }

    /// Counts and prints a run.
    pub fn add(
        &mut self,
        name: &str,
        scenario: &Scenario,
        run: RunRecord,
        findings: Vec<Finding>,
    ) -> Result<(), Failure> {
        let has_faults = !scenario.steps.is_empty();
        let kind = classify(&run).filter(|_| has_faults);
        let is_allowed = kind == Some(FailureKind::GaveUp) && self.test.allows_giving_up();
        let outcome = run.outcome();
        self.runs.push(json!({
            "name": name, "outcome": outcome, "failure": kind, "exit_code": run.exit_code,
            "seconds": run.lasted.as_secs_f64(), "faults": run.faults,
        }));
        let faults = String::from_iter(run.faults.iter().map(|it| format!("\n    {}", it.what)));
        let label = kind.filter(|it| *it != FailureKind::Hang);
        let label = label.map_or(String::new(), |kind| format!(" ({kind})"));
        self.suite.add_test_case(test_case(name, &run, &faults, is_allowed));
        let line = format!("{name}: {run}{label}{faults}");

        let failure = kind.filter(|_| !is_allowed);
        let added =
            ShownRun { name: name.to_owned(), scenario: scenario.clone(), run, findings, failure };
        if has_faults {
            self.counts.all += 1;
            self.counts.passed += u32::from(outcome == Outcome::Passed);
            self.counts.gave_up += u32::from(is_allowed);
            self.counts.not_fired += u32::from(!outcome.is_failure() && outcome != Outcome::Passed);
        }
        if let Some((kind, text)) = added.cause().filter(|_| has_faults) {
            self.failures.add(&kind, &text, &added.faults());
        }
        let mut kinds = BTreeSet::new();
        for finding in added.findings.iter().filter(|it| it.suspicious && kinds.insert(it.kind)) {
            self.suspicious.add(finding.kind, &finding.text, &added.faults());
        }
        if added.interest() > self.shown.interest() || self.shown.interest() == (None, false) {
            self.shown = added;
        }
        self.print(line)
    }

    /// Shows a smaller scenario with the same failure.
    pub fn show_reduced(&mut self, scenario: &Scenario, run: RunRecord, findings: Vec<Finding>) {
        self.shown.failure = classify(&run);
        self.shown.scenario = scenario.clone();
        self.shown.run = run;
        self.shown.findings = findings;
    }

    pub fn conclude(&mut self, verdict: Verdict, summary: impl Into<String>) {
        self.verdict = verdict;
        self.summary = summary.into();
    }

    /// Concludes from a run that had no faults, and did not pass.
    pub fn conclude_without_faults(&mut self, when: &str, calm: &Scenario, run: RunRecord) {
        let summary = match run.service_exits.first() {
            Some(exit) => {
                format!("{when}, {exit} after {}.", short_duration(run.offset(exit.micros)))
            }
            None if self.counts.all > 0 => format!(
                "{when}, the command {run}, so no fault is to blame. It is flaky, or it depends on \
                 what an earlier run has left."
            ),
            None if run.clients.is_empty() => format!(
                "{when}, the command {run}. It did not use {}.",
                match run.kubernetes {
                    Some(_) => "the API server in KUBECONFIG",
                    None => "the endpoints in ETCDCTL_ENDPOINTS",
                }
            ),
            None => format!("{when}, the command {run}."),
        };
        let is_failure = run.outcome().is_failure();
        self.conclude(
            if is_failure { Verdict::FailsWithoutFaults } else { Verdict::NotTested },
            summary,
        );
        self.shown = ShownRun { scenario: calm.clone(), run, ..ShownRun::default() };
        self.failures = Groups::default();
    }

    /// Concludes a search that has lost its API server.
    pub fn conclude_without_server(&mut self, failure: &Failure) {
        self.server_log = failure.hints.join("\n");
        if self.verdict == Verdict::Failed {
            self.summary += &format!(" The test did not finish: {}.", failure.message);
            return;
        }
        self.conclude(Verdict::NotTested, format!("The test stopped: {}.", failure.message));
        self.shown = ShownRun::default();
    }

    /// Concludes from the runs so far.
    pub fn conclude_search(&mut self) {
        let ShownRun { name, run, failure, .. } = &self.shown;
        let Counts { all, passed, gave_up, not_fired } = self.counts;
        if let Some(failure) = failure {
            let mut summary = format!("In {name}, the command {run}.");
            if *failure == FailureKind::GaveUp {
                summary += " It gave up at the injected error; no run had a wrong result.";
            }
            return self.conclude(Verdict::Failed, summary);
        }
        let mut summary = format!("The command passed {passed} of {all} runs with faults.");
        if gave_up > 0 {
            summary += &format!(" In {gave_up}, it gave up at the injected error.");
        }
        if not_fired > 0 {
            summary += &format!(" In {not_fired}, a fault never fired.");
        }
        // Some planned faults are bound to miss, but each fault of a written scenario must fire.
        let is_tested = passed + gave_up > 0 && (not_fired == 0 || self.test.scenario.is_none());
        let verdict = match is_tested {
            _ if self.test.fail_on_findings && !self.suspicious.is_empty() => {
                summary += " Its calls show findings, which --fail-on-findings does not allow.";
                Verdict::Failed
            }
            true => Verdict::Passed,
            false => Verdict::NotTested,
        };
        self.conclude(verdict, summary);
    }

    /// Writes the files and prints the results. `stopped_by` has ended the search early.
    pub fn publish(&mut self, stopped_by: Option<&Failure>) -> Result<(), Failure> {
        if self.summary.is_empty() {
            self.conclude_search();
        }
        if let Some(Reproduced { failures, runs }) = self.reproduced {
            self.summary +=
                &format!(" The saved scenario reproduced that in {failures} of {runs} runs.");
        }
        if let Some(failure) = stopped_by {
            self.summary += &format!(" The test did not finish: {}.", failure.message);
        }
        let facts = self.facts();
        self.write_files(&facts)?;
        match self.format {
            Format::Json => output::json(&self.to_json()),
            Format::Name => output::line(json!(self.verdict).as_str().unwrap_or_default()),
            Format::Table => self.print_facts(facts),
        }
    }

    /// Returns what a reader needs first, each with its label.
    fn facts(&self) -> Vec<(&'static str, String)> {
        let shown = &self.shown;
        let mut facts = Vec::new();
        if self.verdict == Verdict::Failed {
            facts.extend(shown.faults().into_iter().map(|fault| ("fault", fault)));
        }
        if shown.failure.is_some() {
            facts.extend(shown.cause().map(|(_, text)| ("cause", text)));
        }
        if self.verdict != Verdict::Passed {
            let exited = shown.run.service_exits.first().map(|exit| exit.service.as_str());
            let exited = exited.filter(|_| self.verdict == Verdict::FailsWithoutFaults);
            let lines = shown.run.last_lines(exited, SHOWN_LINES);
            facts.extend((!lines.is_empty()).then(|| ("output", lines.join("\n"))));
        }
        if !self.server_log.is_empty() {
            facts.push(("server", self.server_log.clone()));
        }
        if self.failures.runs() > 1 {
            facts.extend(self.failures.describe().map(|group| ("failure", group)));
        }
        if shown.failure.is_none() || self.test.keep_going {
            facts.extend(self.suspicious.describe().map(|group| ("finding", group)));
        }
        if shown.failure <= Some(FailureKind::GaveUp) || self.test.keep_going {
            facts.extend(self.coverage.iter().flat_map(describe_coverage));
        }
        facts
    }

    fn print_facts(&self, mut facts: Vec<(&'static str, String)>) -> Result<(), Failure> {
        let ShownRun { run, findings, failure, .. } = &self.shown;
        let cause = self.shown.cause().map(|(_, text)| text);
        let is_explained = failure.is_some() || self.test.scenario.is_some();
        for finding in findings.iter().filter(|_| is_explained) {
            let is_listed = Some(&finding.text) == cause.as_ref()
                || facts.iter().any(|(_, text)| text.starts_with(&finding.text));
            let time = run.offset(finding.micros).as_secs_f64();
            let text = format!("at {time:.1}s, {}", finding.text);
            facts.extend((!is_listed).then_some(("finding", text)));
        }
        facts.push(("report", self.files.report.display().to_string()));
        facts.push(("junit", self.files.junit.display().to_string()));
        if self.verdict == Verdict::Failed {
            facts.push(("repeat", self.test.repeat_command(self.files.scenario.clone())));
        }
        self.print(format!("\n{}", self.summary))?;
        for (label, text) in facts {
            let first = format!("{label}:");
            for (index, line) in text.lines().enumerate() {
                let label = if index == 0 || label == "output" { first.as_str() } else { "" };
                self.print(format!("{label:<8} {line}"))?;
            }
        }
        Ok(())
    }

    fn to_json(&self) -> Value {
        let Files { scenario, report, junit, .. } = &self.files;
        let shown = &self.shown;
        let saved = Some(&shown.scenario).filter(|_| self.verdict == Verdict::Failed);
        let faults = Vec::from_iter(saved.iter().flat_map(|it| &it.steps).map(|step| &step.text));
        let cause = shown.cause().filter(|_| shown.failure.is_some()).map(|(_, text)| text);
        json!({
            "verdict": self.verdict, "summary": self.summary, "seed": self.seed,
            "runs": self.runs, "failure": shown.failure, "cause": cause, "faults": faults,
            "reproduced": self.reproduced, "findings": shown.findings, "failures": self.failures,
            "suspicious": self.suspicious, "coverage": self.coverage,
            "scenario": saved.map(|_| scenario.to_string_lossy()),
            "report": report.to_string_lossy(), "junit": junit.to_string_lossy(),
        })
    }

    fn write_files(&self, facts: &[(&'static str, String)]) -> Result<(), Failure> {
        let Results { summary, files, .. } = self;
        let ShownRun { run, findings, scenario, failure, .. } = &self.shown;
        let scenario = &steps_to_toml(scenario);
        let mut suite = self.suite.clone();
        let mut add_case = |name: &str, kind| {
            let mut status = TestCaseStatus::non_success(kind);
            status.set_message(summary.as_str());
            suite.add_test_case(TestCase::new(name, status));
        };
        let outcome = match self.verdict {
            Verdict::Passed => Outcome::Passed,
            Verdict::Failed => {
                if failure.is_none() {
                    add_case("the calls show no findings", NonSuccessKind::Failure);
                }
                output_files::write(&files.scenario, scenario)?;
                Outcome::Failed
            }
            Verdict::FailsWithoutFaults => {
                if self.counts.all > 0 {
                    add_case("again without faults", NonSuccessKind::Failure);
                }
                Outcome::Failed
            }
            Verdict::NotTested => {
                add_case("the faults meet the command", NonSuccessKind::Error);
                Outcome::NotFired
            }
        };
        let command = &quote(&self.test.command);
        let report = Report { command, outcome, summary, scenario, run, findings, facts };
        output_files::write(&files.report, &report.html())?;
        write_junit(
            quick_junit::Report::new("kvctl chaos test").add_test_suite(suite),
            &files.junit,
        )
    }
}

fn test_case(name: &str, run: &RunRecord, faults: &str, is_allowed: bool) -> TestCase {
    let mut status = match run.outcome() {
        _ if is_allowed => TestCaseStatus::skipped(),
        Outcome::Passed => TestCaseStatus::success(),
        Outcome::Failed | Outcome::Hung => TestCaseStatus::non_success(NonSuccessKind::Failure),
        Outcome::NeverConnected | Outcome::NotFired => TestCaseStatus::skipped(),
    };
    status.set_message(format!("the command {run}")).set_description(faults);
    let mut case = TestCase::new(name, status);
    case.set_time(run.lasted);
    if run.outcome().is_failure() {
        case.set_system_out(String::from_iter(run.output.iter().map(|line| format!("{line}\n"))));
    }
    case
}

/// Returns the plans that were tried for each client and phase, and the kinds that were not.
fn describe_coverage(coverage: &Coverage) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    for phases in coverage.phases.chunk_by(|a, b| a.client == b.client) {
        let counts = phases.iter().map(|it| {
            let resource = it.resource.as_ref().map_or(String::new(), |name| format!(" {name}"));
            format!("{}{resource} {} of {}", it.phase, it.tried, it.planned)
        });
        facts.push((
            "tried",
            format!("{}: {}", phases[0].client, Vec::from_iter(counts).join(", ")),
        ));
    }
    if !coverage.untried_kinds.is_empty() {
        facts.push(("untried", coverage.untried_kinds.join(", ")));
    }
    facts
}
