//! The steps of a scenario run, beside its verdict.

use serde::Serialize;

use super::ScenarioRunResult;
use crate::experiment::verdict::{Verdict, VerdictJson};
use kvraft_chaos::scenario::{Finding, Skipped};
use kvraft_cli::Global;
use kvraft_cli::failure::Failure;
use kvraft_cli::output::{self, Format};
use kvraft_trial::scenario_faults::ScenarioResult;

#[derive(Serialize)]
pub struct ScenarioRunJson<'a> {
    scenario: &'a str,
    #[serde(flatten)]
    verdict: VerdictJson<'a>,
    steps: Vec<StepJson<'a>>,
    skipped: &'a [Skipped],
    #[serde(skip_serializing_if = "Option::is_none")]
    never_began: Option<NeverBegan<'a>>,
    expectations: &'a [Finding],
    told: Vec<EventJson<'a>>,
}

#[derive(Serialize)]
struct StepJson<'a> {
    line: usize,
    name: Option<&'a str>,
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
        Format::Json => output::json(&to_json(&result.result, &verdict(result))),
        Format::Name => output::verbatim(result.verdict().name()),
        Format::Table => print_text(result),
    }
}

pub fn verdict(ScenarioRunResult { result, output_files }: &ScenarioRunResult) -> Verdict<'_> {
    Verdict::new(&result.judgement, output_files, result.end)
}

fn never_began(result: &ScenarioResult) -> Option<NeverBegan<'_>> {
    let (step, why) = result.never_began.as_ref()?;
    Some(NeverBegan { line: result.scenario.steps[*step].line, why })
}

pub fn to_json<'a>(result: &'a ScenarioResult, verdict: &'a Verdict<'_>) -> ScenarioRunJson<'a> {
    let ScenarioResult { scenario, judgement, timeline, messages, .. } = result;
    let steps = scenario.steps.iter().zip(&timeline.steps).map(|(step, (began, ended))| StepJson {
        line: step.line,
        name: step.name.as_deref(),
        text: &step.text,
        began_seconds: began.map(|at| at.as_secs_f64()),
        ended_seconds: ended.map(|at| at.as_secs_f64()),
    });
    let told = messages.iter().map(|(at, what)| EventJson { seconds: at.as_secs_f64(), what });
    ScenarioRunJson {
        scenario: &scenario.name,
        verdict: verdict.to_json(),
        steps: steps.collect(),
        skipped: &scenario.skipped,
        never_began: never_began(result),
        expectations: &judgement.findings,
        told: told.collect(),
    }
}

pub fn print_text(run: &ScenarioRunResult) -> Result<(), Failure> {
    output::line("")?;
    if let Some(NeverBegan { line, why }) = never_began(&run.result) {
        output::line(format!("{}:{line}: this step never began: {why}", run.result.scenario.file))?;
    }
    verdict(run).print_text()
}
