//! Output of a scenario run, for people and for programs.

use serde::Serialize;

use super::ScenarioRunResult;
use crate::check::{CheckResult, render};
use crate::experiment::guarantees::{
    describe_accepted, print_findings, print_guarantees, untested_rows,
};
use kvraft_cli::Global;
use kvraft_cli::common::units::short_duration;
use kvraft_cli::failure::Failure;
use kvraft_cli::output::{self, Format};
use kvraft_scenario::Finding;
use kvraft_trial::experiment::judgement::Judgement;
use kvraft_trial::known_bugs::BugMatch;
use kvraft_trial::scenario_faults::ScenarioResult;
use kvraft_trial::wording::counted;
use kvraft_trial::{TrialCheck, TrialVerdict};

#[derive(Serialize)]
pub struct ScenarioRunJson<'a> {
    scenario: &'a str,
    seed: u64,
    verdict: TrialVerdict,
    interrupted: bool,
    reason: Option<&'a str>,
    steps: Vec<StepJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    never_began: Option<NeverBegan<'a>>,
    expectations: &'a [Finding],
    checks: &'a [TrialCheck],
    known_bugs: Vec<&'a BugMatch>,
    told: Vec<EventJson<'a>>,
    history: serde_json::Value,
    report: String,
}

#[derive(Serialize)]
struct StepJson<'a> {
    line: usize,
    text: &'a str,
    began_seconds: Option<f64>,
    ended_seconds: Option<f64>,
}

#[derive(Serialize)]
struct NeverBegan<'a> {
    line: usize,
    why: &'a str,
}

#[derive(Serialize)]
struct EventJson<'a> {
    seconds: f64,
    what: &'a str,
}

/// Prints the results of the run.
pub fn print_results(global: &Global, result: &ScenarioRunResult) -> Result<(), Failure> {
    match global.output {
        Format::Json => output::json(&to_json(result)),
        Format::Name => output::verbatim(result.verdict().name()),
        Format::Table => print_text(result),
    }
}

pub fn to_json(result: &ScenarioRunResult) -> ScenarioRunJson<'_> {
    let ScenarioResult { scenario, judgement, timeline, never_began, messages, .. } =
        &result.result;
    let output_files = &result.output_files;
    let record = &judgement.record;
    let steps = scenario.steps.iter().zip(&timeline.steps).map(|(step, (began, ended))| StepJson {
        line: step.line,
        text: &step.text,
        began_seconds: began.map(|at| at.as_secs_f64()),
        ended_seconds: ended.map(|at| at.as_secs_f64()),
    });
    let never_began = never_began.as_ref().map(|(step, why)| NeverBegan {
        line: scenario.steps.get(*step).map_or(0, |step| step.line),
        why,
    });
    let recording = &record.recording;
    ScenarioRunJson {
        scenario: &scenario.name,
        seed: record.seed,
        verdict: result.verdict(),
        interrupted: result.is_interrupted(),
        reason: judgement.summary.reason.as_deref(),
        steps: steps.collect(),
        never_began,
        expectations: &judgement.findings,
        checks: &record.checks,
        known_bugs: judgement.known_bugs.bugs(),
        told: messages
            .iter()
            .map(|(at, what)| EventJson { seconds: at.as_secs_f64(), what })
            .collect(),
        history: serde_json::json!({
            "path": output_files.history.display().to_string(),
            "lines": recording.lines,
            "xxh3": recording.hash,
        }),
        report: output_files.report.display().to_string(),
    }
}

pub fn print_text(result: &ScenarioRunResult) -> Result<(), Failure> {
    let ScenarioResult { scenario, judgement, never_began, timeline, .. } = &result.result;
    let Judgement { record, known_bugs, summary, findings, took, .. } = judgement;
    let output_files = &result.output_files;
    output::line("")?;
    print_findings(findings)?;
    print_guarantees(summary)?;
    let untested = record.coverage.omitted_nodes.iter().chain(&record.coverage.hindered_check);
    let untested = Vec::from_iter(untested.cloned());
    untested_rows("not tested", &untested).iter().try_for_each(output::styled_line)?;
    if let Some((step, why)) = never_began {
        let line = scenario.steps.get(*step).map_or(0, |step| step.line);
        output::line(format!("{}:{line}: this step never began: {why}", scenario.file))?;
    }
    let history = record.history();
    let checked = CheckResult::of(judgement);
    let check = render::to_json(&checked);
    render::print_violation_of(summary.subject, &check)?;
    output::line(format!("history: {}", output_files.history.display()))?;
    output::line(format!("report: {}", output_files.report.display()))?;
    if let Some(reason) = &summary.reason {
        return output::line(format!("{}: {reason}", result.verdict().name()));
    }
    output::line(format!(
        "{}: {} operations on {} keys, {}, checked in {}; seed {}{}",
        result.verdict().name(),
        history.operations.len(),
        check.keys,
        counted(timeline.elections.len() as u64, "election"),
        short_duration(*took),
        record.seed,
        describe_accepted(known_bugs),
    ))
}
