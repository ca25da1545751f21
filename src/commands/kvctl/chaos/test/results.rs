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
use kvraft_chaos::scenario::write::steps_to_toml;
use kvraft_cli::common::output_files::{self, FileKind};
use kvraft_cli::failure::Failure;
use kvraft_cli::output::{self, Format};
use kvraft_trial::search::{
    CaseResult, Cause, Conclusion, Counts, Group, Groups, Outcome, Report, Results, RunName,
    SHOWN_LINES, ShownRun, Skip, Verdict,
};

/// Number of the failed tests whose messages are shown.
const SHOWN_TESTS: usize = 3;

/// Number of the groups of runs with the same label that are printed.
const SHOWN_GROUPS: usize = 3;

/// Label and text of something that a reader needs first.
type Fact = (&'static str, String);

/// Failure that fails the search, and the file with its scenario.
struct Bug {
    group: Group,
    file: PathBuf,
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
        let Counts { all, gave_up, not_fired, .. } = self.results.counts;
        let has_only_given_up = gave_up > 0 && gave_up + not_fired == all;
        let no_recovery = has_only_given_up.then(|| wording::NO_RECOVERY.to_owned());
        let warnings =
            Vec::from_iter(no_recovery.into_iter().chain(wording::unfinished_round(self.results)));
        let whole = [std::slice::from_ref(&summary), &warnings].concat().join(" ");
        let bugs = self.save_bugs()?;
        self.write_files(&whole, &self.facts_for_report(&bugs))?;
        match format {
            Format::Json => output::json(&self.to_json(&whole, &bugs)),
            Format::Name => output::verbatim(self.results.verdict().as_str()),
            Format::Table => {
                self.print(&summary, &bugs)?;
                warnings.iter().try_for_each(output::line)
            }
        }
    }

    /// Saves the scenario of each bug, beginning with that of the report.
    fn save_bugs(&self) -> Result<Vec<Bug>, Failure> {
        let Results { shown, failures, options, .. } = self.results;
        let (Verdict::Failed, Some(first)) = (self.results.verdict(), shown.bug()) else {
            return Ok(Vec::new());
        };
        let save = |group: &Group, file: PathBuf| {
            output_files::write(&file, FileKind::Scenario, &steps_to_toml(&group.scenario))?;
            Ok::<_, Failure>(Bug { group: group.clone(), file })
        };
        let mut bugs = vec![save(&first, self.files.scenario(&first.scenario))?];
        for group in failures.iter() {
            let is_allowed = options.allows_giving_up && matches!(group.cause, Cause::GaveUp);
            if (options.keep_going || options.has_given_faults)
                && !is_allowed
                && !first.is_like(group)
            {
                bugs.push(save(group, self.files.further_scenario(&group.scenario))?);
            }
        }
        Ok(bugs)
    }

    /// Returns the few lines with which a developer can begin to mend a bug.
    fn facts_of(&self, Bug { group, file }: &Bug) -> Vec<Fact> {
        // Only a runner tells a failure's message from other output.
        let label =
            if group.test.is_some() && group.message.is_some() { "message" } else { "output" };
        let complaint = group.message.as_ref().or(group.output.last());
        let mut facts = Vec::from_iter(group.test.clone().map(|test| ("test", test)));
        facts.extend([("fault", group.faults.join("; ")), ("cause", wording::cause(&group.cause))]);
        facts.push(("calls", group.calls.join("\n")));
        facts.extend(complaint.map(|line| (label, wording::shortened(line))));
        facts.push(("repeat", self.test.repeat_command(file.clone())));
        facts
    }

    fn facts_for_report(&self, bugs: &[Bug]) -> Vec<Fact> {
        let mut facts = Vec::new();
        for bug in bugs {
            facts.extend(self.facts_of(bug));
            let advice =
                "# To go on despite this failure, add a reason and pass the file to --accept.";
            facts.push(("accept", format!("{advice}\n{}", bug.group.entry)));
        }
        facts.extend(self.evidence());
        facts.extend(self.results.failures.iter().map(|group| ("runs", wording::group(group))));
        facts.extend(self.remarks(usize::MAX));
        let untried = self.results.coverage.iter().map(|coverage| &coverage.untried_kinds);
        facts.extend(untried.map(|kinds| ("untried", kinds.join(", "))));
        facts.retain(|(_, text)| !text.is_empty());
        facts
    }

    /// Returns what the shown run has written, if the verdict rests on that run.
    fn evidence(&self) -> Vec<Fact> {
        let shown = &self.results.shown;
        let is_about_one_run = match self.results.conclusion() {
            Conclusion::MostTestsFail { .. } => {
                shown.faults().is_empty() && shown.run.outcome().is_failure()
            }
            Conclusion::NoFailure => self.results.counts.all == 0 && !self.results.has_connected,
            _ => true,
        };
        let mut facts = Vec::new();
        if let Some(EarlyEnd { failure, has_lost_server: true }) = self.early_end {
            facts.push(("server", failure.log.trim_end().to_owned()));
        }
        if !is_about_one_run {
            return facts;
        }
        for (test, failure) in shown.run.failed_tests().take(SHOWN_TESTS) {
            let reason = Vec::from_iter(failure.reason().lines().take(SHOWN_LINES)).join("\n");
            facts.push(("failed", format!("{test}\n{reason}")));
        }
        let results_error = shown.run.results_error().filter(|_| shown.run.exit_code.is_some());
        facts.extend(results_error.map(|error| ("results", error.to_string())));
        let exited = shown.run.service_exits.first().map(|exit| exit.service.as_str());
        let exited = exited.filter(|_| self.results.verdict() == Verdict::FailsWithoutFaults);
        facts.push(("output", shown.run.last_lines(exited, SHOWN_LINES).join("\n")));
        for service in shown.services_under_faults() {
            facts.push(("output", shown.run.last_lines(Some(service), SHOWN_LINES).join("\n")));
        }
        facts
    }

    /// Returns the runs that show no bug, and what the runs have not reached.
    fn remarks(&self, max_groups: usize) -> Vec<Fact> {
        let results @ Results { options, cases, used_entries, .. } = self.results;
        let mut facts = Vec::new();
        for (label, groups) in [
            ("advice", &results.advice),
            ("finding", &results.suspicious),
            ("service", &results.service_exits),
            ("known", &results.accepted),
            ("unconfirmed", &results.unconfirmed),
        ] {
            let mut others = groups.iter().filter(|group| !results.failures.has_like(group));
            facts.extend(
                others.by_ref().take(max_groups).map(|group| (label, wording::group(group))),
            );
            facts.extend(others.next().map(|_| (label, "the report has more".to_owned())));
        }
        if options.runs_single_tests && !cases.is_empty() {
            facts.push(("tests", wording::tests(cases)));
        }
        if self.test.scenario.as_ref().is_some_and(|path| path.is_dir()) {
            facts.push(("untested", results.untested_files().join("\n")));
        }
        for (index, entry) in options.accepted.entries.iter().enumerate() {
            if !used_entries.contains(&index) {
                facts.push(("unseen", format!("known failure {}: {}", index + 1, entry.reason)));
            }
        }
        if !results.has_connected && !self.test.cluster.kubernetes {
            facts.push(("next", wording::NO_CALL_ADVICE.to_owned()));
        }
        facts
    }

    fn print(&self, summary: &str, bugs: &[Bug]) -> Result<(), Failure> {
        let mut blocks = Vec::from_iter(bugs.iter().map(|bug| self.facts_of(bug)));
        if bugs.is_empty() {
            blocks.push([self.evidence(), self.remarks(SHOWN_GROUPS)].concat());
        } else if self.test.keep_going {
            blocks.push(self.remarks(SHOWN_GROUPS));
        }
        output::line(format!("\n{summary}"))?;
        for (number, facts) in blocks.iter().enumerate() {
            if number > 0 {
                output::line("")?;
            }
            facts.iter().try_for_each(print_fact)?;
        }
        print_fact(&("report", self.files.report.display().to_string()))
    }

    fn to_json(&self, summary: &str, bugs: &[Bug]) -> Value {
        let Files { report, junit, .. } = self.files;
        let Results { options, shown, failures, suspicious, coverage, cases, .. } = self.results;
        let verdict = self.results.verdict();
        let saved = Some(&shown.scenario).filter(|_| verdict == Verdict::Failed);
        let faults = Vec::from_iter(saved.iter().flat_map(|it| &it.steps).map(|step| &step.text));
        let cause = shown.cause().as_ref().map(wording::cause);
        let file = bugs.first().map(|bug| bug.file.to_string_lossy());
        let bugs = bugs.iter().map(|Bug { group, file }| {
            let Group { scenario, entry, .. } = group;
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
            "unfinished_round": self.results.unfinished_round,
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
                add_case("the first round of faults meets the command", NonSuccessKind::Error);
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

fn print_fact((label, text): &Fact) -> Result<(), Failure> {
    for (index, line) in text.lines().enumerate() {
        let head =
            if index == 0 || *label == "output" { format!("{label}:") } else { String::new() };
        let line = output::escaped(format!("{head:<8} {line}").trim_end());
        // Users copy the command, which a line break would end.
        output::styled_line(if *label == "repeat" { line } else { output::wrapped(&line, 9) })?;
    }
    Ok(())
}

fn groups_to_json(groups: &Groups) -> Vec<Value> {
    let to_json = |group: &Group| {
        let Group { cause, runs, faults, test, file, message, remark, calls, output, .. } = group;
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
