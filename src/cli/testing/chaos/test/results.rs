//! Results of `kvctl chaos test`: its text, JSON and files.

use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus};
use serde_json::{Value, json};

use super::files::Files;
use super::options::Test;
use super::run_log::RunLog;
use super::wording::{self, EarlyEnd};
use crate::command_line::quote;
use crate::failure::Failure;
use crate::output::{self, Format};
use crate::testing::check::render::write_junit;
use crate::testing::experiment::output_files;
use kvraft_scenario::write::steps_to_toml;
use kvraft_search::{
    Cause, FailureKind, Finding, Group, Groups, Outcome, Report, Results, RunName, ShownRun,
    Verdict,
};

/// Number of a failed command's last lines that are printed.
const SHOWN_LINES: usize = 10;

/// Label and text of something that a reader needs first.
type Fact = (&'static str, String);

/// Everything that the output and the files are made from.
pub struct Publication<'a> {
    pub test: &'a Test,
    pub files: &'a Files,
    pub log: &'a RunLog<'a>,
    pub results: &'a Results<'a>,
    pub early_end: Option<EarlyEnd<'a>>,
}

impl Publication<'_> {
    /// Writes the files and prints the results.
    pub fn publish(&self, format: Format) -> Result<(), Failure> {
        let summary = wording::summary(self.results, self.early_end);
        let facts = self.facts();
        self.write_files(&summary, &facts)?;
        match format {
            Format::Json => output::json(&self.to_json(&summary)),
            Format::Name => output::line(self.results.verdict().as_str()),
            Format::Table => self.print(&summary, facts),
        }
    }

    /// Returns the cause of the failure that fails the test.
    fn cause(&self) -> Option<Cause> {
        let shown = &self.results.shown;
        shown.failure.and_then(|_| shown.cause())
    }

    /// Returns the groups of failures and of findings that the facts list, each with its label.
    fn listed_groups(&self) -> Vec<(&'static str, &Group)> {
        let Results { shown, failures, suspicious, .. } = self.results;
        let mut groups = Vec::new();
        if failures.runs() > 1 {
            groups.extend(failures.iter().map(|group| ("failure", group)));
        }
        if shown.failure.is_none() || self.test.keep_going {
            groups.extend(suspicious.iter().map(|group| ("finding", group)));
        }
        groups
    }

    fn facts(&self) -> Vec<Fact> {
        let shown = &self.results.shown;
        let verdict = self.results.verdict();
        let mut facts = Vec::new();
        if verdict == Verdict::Failed {
            facts.extend(shown.faults().into_iter().map(|fault| ("fault", fault)));
        }
        facts.extend(self.cause().map(|cause| ("cause", wording::cause(&cause))));
        if verdict != Verdict::Passed {
            let exited = shown.run.service_exits.first().map(|exit| exit.service.as_str());
            let exited = exited.filter(|_| verdict == Verdict::FailsWithoutFaults);
            let lines = shown.run.last_lines(exited, SHOWN_LINES);
            facts.extend((!lines.is_empty()).then(|| ("output", lines.join("\n"))));
        }
        if let Some(EarlyEnd { failure, has_lost_server: true }) = self.early_end {
            let log = failure.hints.join("\n");
            facts.extend((!log.is_empty()).then_some(("server", log)));
        }
        for (label, group) in self.listed_groups() {
            facts.push((label, wording::group(group)));
        }
        if shown.failure <= Some(FailureKind::GaveUp) || self.test.keep_going {
            facts.extend(self.results.coverage.iter().flat_map(wording::coverage));
        }
        facts
    }

    /// Returns the findings of the shown run that the facts do not already name.
    fn further_findings(&self) -> Vec<&Finding> {
        let shown = &self.results.shown;
        if shown.failure.is_none() && self.test.scenario.is_none() {
            return Vec::new();
        }
        let of_groups = self.listed_groups().into_iter().map(|(_, group)| group.cause.clone());
        let listed = Vec::from_iter(of_groups.chain(shown.cause()));
        let is_new = |finding: &&Finding| !listed.iter().any(|cause| cause.is(finding));
        shown.findings.iter().filter(is_new).collect()
    }

    fn print(&self, summary: &str, mut facts: Vec<Fact>) -> Result<(), Failure> {
        for finding in self.further_findings() {
            let time = self.results.shown.run.offset(finding.micros).as_secs_f64();
            facts.push(("finding", format!("at {time:.1}s, {}", finding.text)));
        }
        facts.push(("report", self.files.report.display().to_string()));
        facts.push(("junit", self.files.junit.display().to_string()));
        if self.results.verdict() == Verdict::Failed {
            facts.push(("repeat", self.test.repeat_command(self.files.scenario.clone())));
        }
        output::line(format!("\n{summary}"))?;
        for (label, text) in facts {
            let first = format!("{label}:");
            for (index, line) in text.lines().enumerate() {
                let label = if index == 0 || label == "output" { first.as_str() } else { "" };
                output::line(format!("{label:<8} {line}"))?;
            }
        }
        Ok(())
    }

    fn to_json(&self, summary: &str) -> Value {
        let Files { scenario, report, junit, .. } = self.files;
        let Results { options, shown, reproduced, failures, suspicious, coverage, .. } =
            self.results;
        let verdict = self.results.verdict();
        let saved = Some(&shown.scenario).filter(|_| verdict == Verdict::Failed);
        let faults = Vec::from_iter(saved.iter().flat_map(|it| &it.steps).map(|step| &step.text));
        let cause = self.cause().as_ref().map(wording::cause);
        json!({
            "verdict": verdict.as_str(), "summary": summary, "seed": options.seed,
            "runs": self.log.json, "failure": shown.failure, "cause": cause, "faults": faults,
            "reproduced": reproduced, "findings": shown.findings,
            "failures": groups_to_json(failures), "suspicious": groups_to_json(suspicious),
            "coverage": coverage, "scenario": saved.map(|_| scenario.to_string_lossy()),
            "report": report.to_string_lossy(), "junit": junit.to_string_lossy(),
        })
    }

    fn write_files(&self, summary: &str, facts: &[Fact]) -> Result<(), Failure> {
        let files = self.files;
        let ShownRun { run, findings, scenario, failure, .. } = &self.results.shown;
        let scenario = &steps_to_toml(scenario);
        let mut suite = self.log.suite.clone();
        let mut add_case = |name: &str, kind| {
            let mut status = TestCaseStatus::non_success(kind);
            status.set_message(summary);
            suite.add_test_case(TestCase::new(name, status));
        };
        let outcome = match self.results.verdict() {
            Verdict::Passed => Outcome::Passed,
            Verdict::Failed => {
                if failure.is_none() {
                    add_case("the calls show no findings", NonSuccessKind::Failure);
                }
                output_files::write(&files.scenario, scenario)?;
                Outcome::Failed
            }
            Verdict::FailsWithoutFaults => {
                if self.results.counts.all > 0 {
                    add_case(&RunName::Control.to_string(), NonSuccessKind::Failure);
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

fn groups_to_json(groups: &Groups) -> Vec<Value> {
    let to_json = |Group { cause, runs, faults }: &Group| {
        let kind = wording::cause_kind(cause);
        json!({ "kind": kind, "text": wording::cause(cause), "runs": runs, "faults": faults })
    };
    groups.iter().map(to_json).collect()
}
