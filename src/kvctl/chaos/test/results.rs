//! Results of `kvctl chaos test`: its text, JSON and files.

use std::path::PathBuf;

use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus};
use serde_json::{Value, json};

use super::files::Files;
use super::options::Test;
use super::run_log::RunLog;
use super::wording::{self, EarlyEnd};
use crate::check::render::write_junit;
use crate::command_line::quote;
use kvraft_cli::common::output_files::{self, FileKind};
use kvraft_cli::failure::Failure;
use kvraft_cli::output::{self, Format};
use kvraft_scenario::Scenario;
use kvraft_scenario::write::steps_to_toml;
use kvraft_search::{
    CaseResult, Cause, Conclusion, Counts, FailureKind, Finding, Group, Groups, Outcome, Report,
    Results, RunName, SHOWN_LINES, ShownRun, Skip, Verdict,
};
use kvraft_suite::go_summary;

/// Number of the failed tests that are printed.
const SHOWN_TESTS: usize = 3;

/// Label and text of something that a reader needs first.
type Fact = (&'static str, String);

/// Failure that fails the search, with all that a user needs to keep it.
struct Bug<'a> {
    scenario: &'a Scenario,
    file: PathBuf,
    /// Entry for `--accept`.
    entry: String,
}

/// Everything that the output and the files are made from.
pub struct Publication<'a> {
    pub test: &'a Test,
    pub files: &'a Files,
    pub log: &'a RunLog,
    pub results: &'a Results<'a>,
    pub early_end: Option<EarlyEnd<'a>>,
}

impl Publication<'_> {
    /// Writes the files and prints the results.
    pub fn publish(&self, format: Format) -> Result<(), Failure> {
        let summary = wording::summary(self.results, self.early_end);
        let facts = self.facts();
        let Counts { all, gave_up, not_fired, .. } = self.results.counts;
        let has_only_given_up = gave_up > 0 && gave_up + not_fired == all;
        let no_recovery = has_only_given_up.then(|| wording::NO_RECOVERY.to_owned());
        let warnings =
            Vec::from_iter(no_recovery.into_iter().chain(wording::time_up(self.results)));
        let whole = [std::slice::from_ref(&summary), &warnings].concat().join(" ");
        let gaps = self.gaps();
        let bugs = self.save_bugs()?;
        self.write_files(&whole, &[&facts[..], &gaps].concat())?;
        match format {
            Format::Json => output::json(&self.to_json(&whole, &bugs)),
            Format::Name => output::verbatim(self.results.verdict().as_str()),
            Format::Table => {
                self.print(&summary, facts, &bugs, gaps)?;
                warnings.iter().try_for_each(output::line)
            }
        }
    }

    /// Saves the scenario of each bug, beginning with that of the report.
    fn save_bugs(&self) -> Result<Vec<Bug<'_>>, Failure> {
        let Results { shown, .. } = self.results;
        if self.results.verdict() != Verdict::Failed {
            return Ok(Vec::new());
        }
        let save = |scenario, file: PathBuf, entry| {
            output_files::write(&file, FileKind::Scenario, &steps_to_toml(scenario))?;
            Ok::<_, Failure>(Bug { scenario, file, entry })
        };
        let mut bugs =
            vec![save(&shown.scenario, self.files.scenario(&shown.scenario), shown.entry())?];
        if self.test.keep_going || self.test.scenario.is_some() {
            for group in self.results.failures.iter().filter(|group| self.is_further_bug(group)) {
                let file = self.files.further_scenario(&group.scenario);
                bugs.push(save(&group.scenario, file, group.entry.clone())?);
            }
        }
        Ok(bugs)
    }

    fn is_allowed(&self, group: &Group) -> bool {
        self.results.options.allows_giving_up && matches!(group.cause, Cause::GaveUp)
    }

    /// Returns true if these failures fail the search, and are not those of the report.
    fn is_further_bug(&self, group: &Group) -> bool {
        let shown = &self.results.shown;
        let of_report = shown.cause().map(|cause| shown.group(cause));
        !self.is_allowed(group) && !of_report.is_some_and(|reported| reported.is_like(group))
    }

    /// Returns the groups of failures and of findings that the facts list, each with its label.
    fn listed_groups(&self) -> Vec<(&'static str, &Group)> {
        let Results { shown, failures, suspicious, accepted, unconfirmed, service_exits, .. } =
            self.results;
        let mut groups = Vec::new();
        if failures.runs() > 1 {
            let label = |group| if self.is_allowed(group) { "allowed" } else { "failure" };
            groups.extend(failures.iter().map(|group| (label(group), group)));
        }
        groups.extend(self.results.advice.iter().map(|group| ("advice", group)));
        if shown.failure.is_none() || self.test.keep_going {
            groups.extend(suspicious.iter().map(|group| ("finding", group)));
        }
        groups.extend(service_exits.iter().map(|group| ("service", group)));
        groups.extend(accepted.iter().map(|group| ("known", group)));
        groups.extend(unconfirmed.iter().map(|group| ("unconfirmed", group)));
        groups
    }

    fn facts(&self) -> Vec<Fact> {
        let shown = &self.results.shown;
        let verdict = self.results.verdict();
        let mut facts = Vec::new();
        let is_about_one_run = match self.results.conclusion() {
            Conclusion::MostTestsFail { .. } => {
                shown.faults().is_empty() && shown.run.outcome().is_failure()
            }
            _ => verdict != Verdict::Passed,
        };
        if is_about_one_run {
            facts.extend(shown.scenario.test.clone().map(|test| ("test", test)));
        }
        if verdict == Verdict::Failed {
            facts.extend(shown.file.clone().map(|file| ("from", file)));
            facts.extend(shown.faults().into_iter().map(|fault| ("fault", fault)));
        }
        facts.extend(shown.cause().map(|cause| ("cause", wording::cause(&cause))));
        if is_about_one_run {
            facts.extend(self.evidence());
        }
        if let Some(EarlyEnd { failure, has_lost_server: true }) = self.early_end {
            let log = failure.log.trim_end().to_owned();
            facts.extend((!log.is_empty()).then_some(("server", log)));
        }
        for (label, group) in self.listed_groups() {
            facts.push((label, wording::group(group)));
            if label == "failure" && self.is_further_bug(group) {
                facts.extend([
                    ("calls", group.calls.join("\n")),
                    ("output", group.output.join("\n")),
                ]);
            }
        }
        if shown.failure <= Some(FailureKind::GaveUp) || self.test.keep_going {
            facts.extend(self.results.coverage.iter().flat_map(wording::coverage));
        }
        facts
    }

    /// Returns what the shown run has done and written.
    fn evidence(&self) -> Vec<Fact> {
        let shown = &self.results.shown;
        let mut facts = Vec::new();
        if shown.failure.is_some() {
            facts.push(("calls", shown.calls_at_the_fault().join("\n")));
        }
        for (test, failure) in shown.run.failed_tests().take(SHOWN_TESTS) {
            if shown.scenario.test.is_none() {
                facts.push(("test", test.to_string()));
            }
            let reason = Vec::from_iter(failure.reason().lines().take(SHOWN_LINES)).join("\n");
            let summary = shown.first_complaint().or_else(|| go_summary(failure.reason()));
            facts.push(("message", summary.unwrap_or(reason)));
        }
        let results_error = shown.run.results_error().filter(|_| shown.run.exit_code.is_some());
        facts.extend(results_error.map(|error| ("results", error.to_string())));
        let exited = shown.run.service_exits.first().map(|exit| exit.service.as_str());
        let exited = exited.filter(|_| self.results.verdict() == Verdict::FailsWithoutFaults);
        facts.push(("output", shown.run.last_lines(exited, SHOWN_LINES).join("\n")));
        for service in shown.services_under_faults().filter(|_| shown.failure.is_some()) {
            facts.push(("output", shown.run.last_lines(Some(service), SHOWN_LINES).join("\n")));
        }
        facts.retain(|(_, text)| !text.is_empty());
        facts
    }

    /// Returns the kinds, tests, scenarios and known failures that the runs have not reached.
    fn gaps(&self) -> Vec<Fact> {
        let Results { options, cases, used_entries, coverage, shown, .. } = self.results;
        let mut facts = Vec::new();
        if shown.failure <= Some(FailureKind::GaveUp) || self.test.keep_going {
            let kinds = coverage.iter().map(|it| it.untried_kinds.join(", "));
            facts.extend(kinds.filter(|it| !it.is_empty()).map(|kinds| ("untried", kinds)));
        }
        if options.runs_single_tests && !cases.is_empty() {
            facts.push(("tests", wording::tests(cases)));
        }
        let untested = self.results.untested_files();
        if self.test.scenario.as_ref().is_some_and(|path| path.is_dir()) && !untested.is_empty() {
            facts.push(("untested", untested.join("\n")));
        }
        for (index, entry) in options.accepted.entries.iter().enumerate() {
            if !used_entries.contains(&index) {
                facts.push(("unseen", format!("known failure {}: {}", index + 1, entry.reason)));
            }
        }
        if self.results.has_stopped_early {
            facts.push(("next", "the search stopped here; --keep-going tries the rest".to_owned()));
        } else if !self.results.has_connected && !self.test.cluster.kubernetes {
            facts.push(("next", wording::NO_CALL_ADVICE.to_owned()));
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

    fn print(
        &self,
        summary: &str,
        mut facts: Vec<Fact>,
        bugs: &[Bug<'_>],
        gaps: Vec<Fact>,
    ) -> Result<(), Failure> {
        for finding in self.further_findings() {
            let time = self.results.shown.run.offset(finding.micros).as_secs_f64();
            facts.push(("finding", format!("at {time:.1}s, {}", finding.text)));
        }
        facts.push(("report", self.files.report.display().to_string()));
        facts.push(("junit", self.files.junit.display().to_string()));
        for Bug { scenario, file, entry } in bugs {
            // The files of a job in CI may be gone when somebody reads its log.
            facts.push(("saved", format!("{}\n{}", file.display(), steps_to_toml(scenario))));
            let advice = "to go on despite this failure, add a reason and pass it with --accept";
            facts.push(("accept", format!("{advice}\n{entry}")));
            facts.push(("repeat", self.test.repeat_command(file.clone())));
        }
        facts.extend(gaps);
        output::line(format!("\n{summary}"))?;
        for (label, text) in facts {
            let first = format!("{label}:");
            for (index, line) in text.lines().enumerate() {
                // Users copy these lines into files.
                let is_copied = index > 0 && matches!(label, "saved" | "accept");
                let label = if index == 0 || label == "output" { first.as_str() } else { "" };
                let line = output::escaped(format!("{label:<8} {line}").trim_end());
                output::styled_line(if is_copied { line } else { output::wrapped(&line, 9) })?;
            }
        }
        Ok(())
    }

    fn to_json(&self, summary: &str, bugs: &[Bug<'_>]) -> Value {
        let Files { report, junit, .. } = self.files;
        let Results { options, shown, failures, suspicious, coverage, cases, .. } = self.results;
        let verdict = self.results.verdict();
        let saved = Some(&shown.scenario).filter(|_| verdict == Verdict::Failed);
        let faults = Vec::from_iter(saved.iter().flat_map(|it| &it.steps).map(|step| &step.text));
        let cause = shown.cause().as_ref().map(wording::cause);
        let file = saved.map(|it| self.files.scenario(it).to_string_lossy().into_owned());
        let bugs = bugs.iter().map(|Bug { scenario, file, entry }| {
            json!({ "test": scenario.test, "scenario": file.to_string_lossy(), "accept": entry })
        });
        json!({
            "bugs": Vec::from_iter(bugs),
            "verdict": verdict.as_str(), "summary": summary, "seed": options.seed,
            "runs": self.log.json, "failure": shown.failure, "cause": cause, "faults": faults,
            "test": saved.and(shown.test()), "reproduced": shown.reproduced,
            "findings": shown.findings, "tests": Vec::from_iter(cases.iter().map(case_to_json)),
            "advice": groups_to_json(&self.results.advice),
            "accepted": groups_to_json(&self.results.accepted),
            "unconfirmed": groups_to_json(&self.results.unconfirmed),
            "service_exits": groups_to_json(&self.results.service_exits),
            "failures": groups_to_json(failures), "suspicious": groups_to_json(suspicious),
            "coverage": coverage, "scenario": file,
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
                Outcome::Failed
            }
            Verdict::FailsWithoutFaults => {
                if self.results.counts.all > 0 || self.results.shown.scenario.test.is_some() {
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
        output_files::write(&files.report, FileKind::Report, &report.html())?;
        write_junit(
            quick_junit::Report::new("kvctl chaos test").add_test_suite(suite),
            &files.junit,
        )
    }
}

fn groups_to_json(groups: &Groups) -> Vec<Value> {
    let to_json = |Group {
                       cause,
                       runs,
                       faults,
                       test,
                       file,
                       message,
                       remark,
                       calls,
                       output,
                       ..
                   }: &Group| {
        json!({
            "kind": wording::cause_kind(cause), "text": wording::cause(cause), "runs": runs,
            "faults": faults, "test": test, "scenario": file, "message": message, "remark": remark,
            "calls": calls, "output": output,
        })
    };
    groups.iter().map(to_json).collect()
}

fn case_to_json(CaseResult { test, file, skip, counts }: &CaseResult) -> Value {
    json!({
        "test": test, "scenario": file, "runs": counts.all,
        "met_a_fault": counts.has_met_a_fault(), "skipped": skip.map(Skip::as_str),
    })
}
