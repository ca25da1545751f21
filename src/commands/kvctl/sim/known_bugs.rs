//! Checks all known bugs, or shows one of them.

use serde::Serialize;

use super::{Sim, pool, render};
use kvraft_cli::Global;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output::{self, Format};
use kvraft_sim::bug_search::BugSearch;
use kvraft_sim::known_bug_search::{algorithm_of, first_seed, search_for};
use kvraft_sim::{Simulate, SimulationOptions};
use kvraft_types::known_bugs::{EnabledBug, KnownBug, Row};

/// Result of the search for a run in which a bug does harm.
#[derive(Serialize)]
struct SearchResult {
    bug: &'static str,
    number: u32,
    caught: bool,
    /// First seed that caught the bug.
    seed: Option<u64>,
    /// Number of seeds run, including that one.
    tried: u64,
    /// Number of seeds within which the bug must be caught.
    within: u64,
    property: Option<&'static str>,
    rule: &'static str,
    section: &'static str,
    /// Number of seeds run in the same way without the bug, if requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    honest: Option<u64>,
    /// First of these seeds that failed nevertheless.
    #[serde(skip_serializing_if = "Option::is_none")]
    honest_failure: Option<u64>,
}

/// Minimum number of seeds to run without the bug.
const MIN_CONTROL_SEEDS: u64 = 100;

async fn find_bug(
    interrupt: &mut Interrupt,
    command: &Sim,
    bug: KnownBug,
    search: &BugSearch,
) -> Result<(SearchResult, bool), Failure> {
    let from = first_seed(bug, command.from);
    let seeds = match command.seed {
        Some(seed) => seed..seed.saturating_add(1),
        None => from..from.saturating_add(search.seeds),
    };
    let from = seeds.start;
    let Row { number, slug, text } = bug.row();
    let algorithm = algorithm_of(bug);
    let jobs = command.jobs();
    let totals = pool::run(interrupt, algorithm, seeds, &search.plan, jobs, slug, true).await?;
    let first = totals.violations.first();
    let result = SearchResult {
        bug: slug,
        number,
        caught: first.is_some(),
        seed: first.map(|report| report.seed),
        tried: first.map_or(totals.seeds, |report| report.seed - from + 1),
        within: search.seeds,
        property: first.and_then(|report| report.broken.as_ref()).map(|(b, _)| b.rule.name),
        rule: text.rule,
        section: text.section,
        honest: None,
        honest_failure: None,
    };
    Ok((result, totals.interrupted))
}

/// Runs at least the same seeds without the bug. None of them may fail.
async fn run_without_bug(
    interrupt: &mut Interrupt,
    command: &Sim,
    from: u64,
    result: &mut SearchResult,
    search: &BugSearch,
) -> Result<bool, Failure> {
    let plan = SimulationOptions { bugs: EnabledBug::none(), ..search.plan.clone() };
    let seeds = from..from.saturating_add(result.tried.max(MIN_CONTROL_SEEDS));
    let what = format!("without {}", result.bug);
    let totals =
        pool::run(interrupt, command.consensus, seeds, &plan, command.jobs(), &what, true).await?;
    result.honest = Some(totals.seeds);
    result.honest_failure = totals.violations.first().map(|report| report.seed);
    Ok(totals.interrupted)
}

/// Checks that every bug is caught, and that nothing fails without it.
pub async fn check_all(global: &Global, command: &Sim) -> CommandResult {
    let table = global.output == Format::Table;
    if table {
        output::verbatim(row("BUG", "CAUGHT BY", ["AFTER", "WITHIN", "WITHOUT IT"]))?;
    }
    let mut results = Vec::new();
    let mut interrupt = Interrupt::new()?;
    let interrupt = &mut interrupt;
    let bugs = || KnownBug::all().filter(|bug| algorithm_of(*bug) == command.consensus);
    for bug in bugs() {
        let search = search_for(bug);
        let (mut result, mut interrupted) = find_bug(interrupt, command, bug, &search).await?;
        if !interrupted {
            let from = first_seed(bug, command.from);
            interrupted = run_without_bug(interrupt, command, from, &mut result, &search).await?;
        }
        if interrupted {
            output::warn("interrupted: these are the results so far");
            break;
        }
        match global.output {
            Format::Table => output::verbatim(result.row())?,
            Format::Name if result.failed() => output::verbatim(result.bug)?,
            Format::Name | Format::Json => {}
        }
        results.push(result);
    }
    if global.output == Format::Json {
        output::json(&serde_json::json!({ "bugs": results }))?;
    }
    let failed = results.iter().any(SearchResult::failed);
    Ok(match (failed, results.len() < bugs().count()) {
        (true, _) => Exit::Violated as u8,
        (false, true) => Exit::Interrupted as u8,
        (false, false) => 0,
    })
}

/// Formats a row of the table. Rows are printed one by one, because the check takes minutes.
fn row(bug: &str, by: &str, [after, within, without]: [&str; 3]) -> String {
    format!("{bug:<32}{by:<25}{after:>6}{within:>8}   {without}")
}

impl SearchResult {
    fn failed(&self) -> bool {
        !self.caught || self.honest_failure.is_some()
    }

    fn row(&self) -> String {
        let after = if self.caught { self.tried.to_string() } else { "never".to_owned() };
        let without = match self.honest_failure {
            None => format!("nothing in {}", self.honest.unwrap_or_default()),
            Some(seed) => format!("seed {seed} fails"),
        };
        let numbers = [&*after, &self.within.to_string(), &without];
        row(self.bug, self.property.unwrap_or("-"), numbers)
    }
}

/// Shows one bug: its description, and the smallest run in which it does harm.
pub async fn show_one(global: &Global, command: &Sim, bug: KnownBug) -> CommandResult {
    let mut search = search_for(bug);
    if let Some(duration) = command.duration {
        search.plan.duration = duration;
    }
    let mut interrupt = Interrupt::new()?;
    let interrupt = &mut interrupt;
    let (result, interrupted) = find_bug(interrupt, command, bug, &search).await?;
    if interrupted {
        return Err(Failure::new(Exit::Interrupted, "interrupted"));
    }
    let code = if result.caught { 0 } else { Exit::Violated as u8 };
    match global.output {
        Format::Table => {}
        Format::Json => {
            output::json(&serde_json::json!({ "bugs": [&result] }))?;
            return Ok(code);
        }
        Format::Name => {
            result.seed.map_or(Ok(()), |seed| output::line(seed.to_string()))?;
            return Ok(code);
        }
    }
    let algorithm = algorithm_of(bug);
    let Row { number, slug: bug, text } = bug.row();
    output::line(format!("{bug} (bug {number} of the list)\n\n{}\n", text.what))?;
    output::line(format!("The rule that it breaks: {} ({}).", text.rule, text.section))?;
    output::line(format!("Seen in: {}.", text.seen))?;
    if !search.bias.is_empty() {
        output::line(format!("The search favours these conditions: {}.", search.bias))?;
    }
    let Some(seed) = result.seed else {
        output::line(match command.seed {
            Some(seed) => format!(
                "\nThe bug does no harm with seed {seed}.\nnext: kvctl sim --bug {bug} (searches \
                 for a run in which it does)"
            ),
            None => format!("\nNot caught within {} seeds.", result.tried),
        })?;
        return Ok(code);
    };
    let (tried, within) = (result.tried, result.within);
    output::line(format!("Caught by seed {seed}, after {tried} of at most {within} seeds.\n"))?;
    match pool::shrink(interrupt, algorithm, algorithm.draw(seed, &search.plan)).await? {
        Some((schedule, report)) => render::print_shrunk(&schedule, &report, command.trace)?,
        None => return Err(Failure::failed("cannot reproduce the failed run")),
    }
    let plan = SimulationOptions { bugs: EnabledBug::none(), ..search.plan.clone() };
    let control = pool::run_one(interrupt, algorithm, algorithm.draw(seed, &plan), false).await?;
    if control.broken.is_none() {
        output::line(format!("\nWithout the bug, seed {seed} breaks nothing."))?;
    }
    Ok(0)
}
