//! Output of the simulator's results, for people and for programs.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::Sim;
use super::pool::Totals;
use crate::experiment::guarantees::print_findings;
use kvraft_chaos::scenario::Finding;
use kvraft_cli::Global;
use kvraft_cli::common::units::short_duration;
use kvraft_cli::failure::Failure;
use kvraft_cli::output::{self, Format, Table};
use kvraft_sim::schedule::FaultTrigger;
use kvraft_sim::{Algorithm, Report, Schedule, SimulationOptions, format};
use kvraft_text::advice::Command;
use kvraft_types::Instant;

#[derive(Serialize)]
struct SummaryJson<'a> {
    seeds: u64,
    from: u64,
    nodes: Nodes,
    duration_seconds: f64,
    seconds: f64,
    seeds_per_second: f64,
    steps: u64,
    steps_per_second: f64,
    simulated_seconds: f64,
    acknowledged_writes: u64,
    undecided: u64,
    interrupted: bool,
    coverage: BTreeMap<&'static str, u64>,
    violations: Vec<FailedSeed<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    expectations: Vec<Expectation<'a>>,
}

/// Expectation of a scenario, with its results in all runs.
#[derive(Serialize)]
struct Expectation<'a> {
    line: usize,
    text: &'a str,
    held: u64,
    judged: u64,
}

#[derive(Serialize)]
struct Nodes {
    least: u64,
    most: u64,
}

#[derive(Serialize)]
struct FailedSeed<'a> {
    seed: u64,
    nodes: u64,
    property: &'static str,
    section: &'static str,
    says: &'static str,
    how: &'a str,
    at_seconds: f64,
    replay: String,
}

/// Returns the command that repeats a run.
pub fn replay_command(algorithm: Algorithm, seed: u64, plan: &SimulationOptions) -> String {
    let defaults = SimulationOptions::default();
    if let Some(scenario) = &plan.scenario {
        let command = Command::kvctl("sim --scenario").path(&scenario.file);
        return command.option("--seed", seed).to_string();
    }
    let mut command = Command::kvctl("sim").option("--seed", seed);
    if algorithm != Algorithm::default() {
        command = command.option("--consensus", algorithm.slug());
    }
    if plan.nodes != defaults.nodes {
        command = command.option("--nodes", format!("{}..{}", plan.nodes.0, plan.nodes.1));
    }
    if plan.duration != defaults.duration {
        command = command.option("--duration", format!("{}ms", plan.duration.as_millis()));
    }
    command.to_string()
}

fn violation(report: &Report, replay: String) -> Option<FailedSeed<'_>> {
    let (broken, at) = report.broken.as_ref()?;
    Some(FailedSeed {
        seed: report.seed,
        nodes: report.nodes,
        property: broken.rule.name,
        section: broken.rule.section,
        says: broken.rule.says,
        how: &broken.how,
        at_seconds: at.0.as_secs_f64(),
        replay,
    })
}

/// Prints the results of many runs.
pub fn print_summary(
    global: &Global,
    command: &Sim,
    plan: &SimulationOptions,
    totals: &Totals,
) -> Result<(), Failure> {
    let seconds = totals.elapsed.as_secs_f64().max(1e-9);
    let summary = SummaryJson {
        seeds: totals.seeds,
        from: command.from,
        nodes: Nodes { least: plan.nodes.0, most: plan.nodes.1 },
        duration_seconds: plan.duration.as_secs_f64(),
        seconds,
        seeds_per_second: totals.seeds as f64 / seconds,
        steps: totals.steps,
        steps_per_second: totals.steps as f64 / seconds,
        simulated_seconds: totals.simulated.as_secs_f64(),
        acknowledged_writes: totals.acknowledged,
        undecided: totals.undecided,
        interrupted: totals.interrupted,
        coverage: totals.coverage.rows().collect(),
        violations: totals
            .violations
            .iter()
            .filter_map(|report| {
                violation(report, replay_command(command.consensus, report.seed, plan))
            })
            .collect(),
        expectations: totals.findings.iter().map(expectation).collect(),
    };
    match global.output {
        Format::Json => return output::json(&summary),
        Format::Name => {
            return summary
                .violations
                .iter()
                .try_for_each(|found| output::line(found.seed.to_string()));
        }
        Format::Table => {}
    }
    match &plan.scenario {
        Some(_) => print_expectations(&summary.expectations)?,
        None if command.hosts => {}
        None => print_coverage(totals, !command.consensus.is_default())?,
    }
    output::line(format!(
        "\n{} seeds in {} ({:.0}/s), {} steps ({:.0} thousand/s), {} simulated, {} writes \
         acknowledged",
        summary.seeds,
        short_duration(totals.elapsed),
        summary.seeds_per_second,
        summary.steps,
        summary.steps_per_second / 1e3,
        short_duration(totals.simulated),
        summary.acknowledged_writes,
    ))?;
    for found in &summary.violations {
        print_violation(found)?;
    }
    // Scenarios, and runs with users, hosts or liars, leave out some kinds of events on purpose.
    let is_special = command.users || command.hosts || !command.consensus.is_default();
    warn_of_gaps(totals, plan.scenario.is_none() && !is_special);
    if totals.interrupted {
        let next = totals.next;
        output::warn(format!("interrupted: these are the results so far; --from {next} resumes"));
    }
    match summary.violations.len() {
        0 => output::line("nothing broke"),
        count => output::line(format!("{count} seeds failed")),
    }
}

/// Prints the counts of events. Many kinds exist only with a leader, so `omits_zeros` hides them.
fn print_coverage(totals: &Totals, omits_zeros: bool) -> Result<(), Failure> {
    let mut table = Table::new(&["event", "count"]);
    for (kind, count) in totals.coverage.rows().filter(|(_, count)| *count > 0 || !omits_zeros) {
        table.add_row([kind.to_owned(), count.to_string()]);
    }
    table.print()
}

fn expectation((finding, held, judged): &(Finding, u64, u64)) -> Expectation<'_> {
    Expectation { line: finding.line, text: &finding.text, held: *held, judged: *judged }
}

fn print_expectations(expectations: &[Expectation<'_>]) -> Result<(), Failure> {
    let mut table = Table::new(&["line", "expectation", "held in"]);
    for Expectation { line, text, held, judged } in expectations {
        let held = format!("{held} of {judged} seeds");
        table.add_row([line.to_string(), (*text).to_owned(), held]);
    }
    table.print()
}

fn warn_of_gaps(totals: &Totals, by_chance: bool) {
    let never = totals.coverage.rows().filter(|(_, count)| *count == 0);
    let never: Vec<_> = never.map(|(kind, _)| kind).collect();
    if !never.is_empty() && by_chance {
        output::warn(format!("never happened, so never tested: {}", never.join("; ")));
    }
    if totals.undecided > 0 {
        let count = totals.undecided;
        output::warn(format!("{count} key histories could not be checked within the budget"));
    }
}

fn print_violation(found: &FailedSeed<'_>) -> Result<(), Failure> {
    output::line(format!(
        "\nseed {} ({}), after {:.3} s: {} is broken\n  {}\n  the rule: {} ({})\n  replay: \
         {} --trace    shrink: {} --shrink",
        found.seed,
        kvraft_cli::output::nodes(found.nodes),
        found.at_seconds,
        found.property,
        found.how,
        found.says,
        found.section,
        found.replay,
        found.replay,
    ))
}

/// Prints the result of one run, with its trace if there is one. `replay` is the command that
/// repeats the run.
pub fn print_run(global: &Global, replay: String, report: &Report) -> Result<(), Failure> {
    let found = violation(report, replay);
    if global.output == Format::Json {
        #[derive(Serialize)]
        struct One<'a> {
            seed: u64,
            nodes: u64,
            steps: u64,
            digest: String,
            acknowledged_writes: u64,
            coverage: BTreeMap<&'static str, u64>,
            violations: Vec<FailedSeed<'a>>,
            #[serde(skip_serializing_if = "<[Finding]>::is_empty")]
            expectations: &'a [Finding],
            story: &'a [String],
        }
        return output::json(&One {
            seed: report.seed,
            nodes: report.nodes,
            steps: report.steps,
            digest: format!("{:016x}", report.digest),
            acknowledged_writes: report.acknowledged,
            coverage: report.coverage.rows().collect(),
            violations: found.into_iter().collect(),
            expectations: &report.findings,
            story: &report.story,
        });
    }
    report.story.iter().try_for_each(output::line)?;
    if !report.findings.is_empty() {
        print_findings(&report.findings)?;
    }
    match found {
        Some(found) => print_violation(&found),
        None => output::line(format!(
            "seed {}: nothing broke in {} steps of {}; {} writes acknowledged (digest \
             {:016x})",
            report.seed,
            report.steps,
            kvraft_cli::output::nodes(report.nodes),
            report.acknowledged,
            report.digest
        )),
    }
}

/// Prints the nodes, clients and faults of a run before its trace.
pub fn print_schedule(schedule: &Schedule) -> Result<(), Failure> {
    if schedule.hosts && schedule.clients.is_empty() {
        return output::line("What happens on the hosts:\n");
    }
    let clients = schedule.clients.len();
    let nodes = kvraft_cli::output::nodes(schedule.nodes);
    output::line(format!("{nodes}, {clients} clients, and these faults:"))?;
    for fault in &schedule.faults {
        let lasts = match fault.what.lasts() {
            true => format!(", for {}", format::duration(fault.lasts)),
            false => String::new(),
        };
        output::line(format!("  {}{lasts}: {}", fault.when, fault.what))?;
    }
    output::line("\nWhat happens (5/3: the entry at index 5, of term 3):\n")
}

/// Number of quiet lines below which a trace is printed from its first line on.
const MIN_SKIPPED_LINES: usize = 100;

/// Returns how many lines to skip because they come more than 100 ms before the first fault. Short
/// traces are printed in full.
fn quiet_lines(schedule: &Schedule, line_times: &[Instant]) -> usize {
    let begins = schedule.faults.iter().map(|fault| match fault.when {
        FaultTrigger::At(at) => at,
        FaultTrigger::AfterElection { .. } => Duration::ZERO,
    });
    let first = begins.min().unwrap_or_default().saturating_sub(Duration::from_millis(100));
    let quiet = line_times.iter().take_while(|at| at.0 < first).count();
    if quiet < MIN_SKIPPED_LINES { 0 } else { quiet }
}

/// Prints a reduced failure: the circumstances, the trace and the broken rule.
pub fn print_shrunk(schedule: &Schedule, report: &Report, whole: bool) -> Result<(), Failure> {
    print_schedule(schedule)?;
    let skipped = if whole { 0 } else { quiet_lines(schedule, &report.line_times) };
    if skipped > 0 {
        output::line(format!(
            "  … {skipped} lines before anything goes wrong: --trace shows them"
        ))?;
    }
    report.story.iter().skip(skipped).try_for_each(output::line)?;
    if let Some((broken, _)) = &report.broken {
        let rule = broken.rule;
        output::line(format!("\n{} is broken: {}", rule.name, broken.how))?;
        output::line(format!("The rule: {} ({}).", rule.says, rule.section))?;
    }
    Ok(())
}
