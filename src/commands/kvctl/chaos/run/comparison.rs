//! One scenario on several algorithms, with the verdicts side by side.

use serde::Serialize;

use super::render::{ScenarioRunJson, print_text, to_json, verdict};
use super::{Run, ScenarioRunResult, run_on_new_cluster, temporary_config};
use kvraft_chaos::scenario::Scenario;
use kvraft_cli::Global;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::failure::{CommandResult, Failure};
use kvraft_cli::output::{self, Format, Table};
use kvraft_core_api::Algorithm;

#[derive(Serialize)]
struct ComparisonJson<'a> {
    runs: Vec<RunJson<'a>>,
}

#[derive(Serialize)]
struct RunJson<'a> {
    consensus: Algorithm,
    #[serde(flatten)]
    run: ScenarioRunJson<'a>,
}

pub async fn run(
    global: &Global,
    command: &Run,
    scenario: &Scenario,
    interrupt: &mut Interrupt,
) -> CommandResult {
    if [&command.files.history, &command.files.report, &command.files.junit, &command.markdown]
        .into_iter()
        .any(Option::is_some)
    {
        return Err(Failure::usage(
            "--history, --report, --junit and --markdown need a single --consensus",
        ));
    }
    let configs = command.consensus.iter().map(|it| temporary_config(global, scenario, *it));
    let mut results = Vec::new();
    for config in configs.collect::<Result<Vec<_>, _>>()? {
        let is_table = global.output == Format::Table;
        if is_table {
            output::line(format!("with {}:", config.consensus))?;
        }
        let result = run_on_new_cluster(global, command, scenario.clone(), &config, interrupt);
        let result = result.await?;
        if is_table {
            print_text(&result).and_then(|()| output::line(""))?;
        }
        results.push(result);
        if results.iter().any(ScenarioRunResult::is_interrupted) {
            break;
        }
    }
    match global.output {
        Format::Json => {
            let verdicts = Vec::from_iter(results.iter().map(verdict));
            let runs = command.consensus.iter().zip(&results).zip(&verdicts);
            let runs = runs.map(|((consensus, run), verdict)| RunJson {
                consensus: *consensus,
                run: to_json(&run.result, verdict),
            });
            output::json(&ComparisonJson { runs: runs.collect() })?;
        }
        Format::Name => results.iter().try_for_each(|it| output::verbatim(it.verdict().name()))?,
        Format::Table => print_table(&command.consensus[..results.len()], &results)?,
    }
    // Of equal verdicts this takes the last, which is the one that may have been interrupted.
    let worst = results.iter().max_by_key(|result| result.verdict());
    Ok(worst.map_or(0, ScenarioRunResult::exit_code))
}

fn print_table(algorithms: &[Algorithm], results: &[ScenarioRunResult]) -> Result<(), Failure> {
    let names = algorithms.iter().map(|it| it.slug());
    let mut table = Table::new(&["expectation"].into_iter().chain(names).collect::<Vec<_>>());
    // All runs have the same expectations, in the same order.
    for (at, finding) in results[0].result.judgement.findings.iter().enumerate() {
        let held =
            results.iter().map(|result| result.result.judgement.findings[at].held.to_string());
        table.add_row([finding.text.clone()].into_iter().chain(held));
    }
    table.add_row(["verdict"].into_iter().chain(results.iter().map(|it| it.verdict().name())));
    table.print()
}
