//! `kvctl chaos test`: runs a user's test under faults, and reduces those that make it fail.

mod results;
mod session;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::PossibleValuesParser;

use super::lint::load;
use super::run::CLOCK_ERROR_MILLIS;
use crate::Global;
use crate::cluster::options::ClusterOptions;
use crate::failure::{CommandResult, Exit, Failure};
use crate::interrupt::Interrupt;
use crate::output;
use crate::units::parse_positive_duration;
use kvraft_chaos::client::check_client_name;
use kvraft_scenario::lint::check_leaderless;
use kvraft_scenario::{Scenario, Step};
use kvraft_trial::application::plan::{self, Planner, empty_scenario, with_steps};
use kvraft_trial::application::record::{Outcome, RunRecord};
use kvraft_trial::application::reduction;
use kvraft_trial::engine_fit::check_engine;
use results::{Reproduced, Results, Verdict};
use session::Session;

/// Time limit of the first run.
const FIRST_TIMEOUT: Duration = Duration::from_secs(300);

/// Time that a run with drawn faults may take beyond three times the first run.
const FAULT_ALLOWANCE: Duration = Duration::from_secs(30);

/// Run your own test under faults, and find those that make it fail
///
/// Each run has a new cluster, which COMMAND finds through ETCDCTL_ENDPOINTS or KVRAFT_ENDPOINTS.
/// The first run has no faults, and shows which calls the program makes. Later runs aim at those
/// calls. The command's exit code is the verdict. After a failure, kvctl removes the faults that
/// are not needed, saves the rest as a scenario, and repeats it.
///
/// To tell several programs apart, start each with `kvctl env --client NAME`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos test --runs 20 -- ./my-test.sh
  kvctl chaos test --faults lose-response,cut --junit junit.xml -- pytest
  kvctl chaos test --engine etcd -- ./my-test.sh
  kvctl chaos test --scenario failure.toml -- ./my-test.sh

By default, the files go to .verify/… next to the clusters, which keeps the last five tests. The
report shows the reduced failure, or else the last run.

Exit codes: 0 passed; 4 the command failed or hung under faults; 1 it failed or hung without faults;
5 nothing was tested, because it never connected or the faults never fired.

JSON fields: schema_version, verdict (passed, failed, fails-without-faults, not-tested), summary,
seed, runs (each: name, outcome: passed, failed, hung, never-connected or not-fired; exit_code,
seconds, faults: what, fired), faults (of the saved scenario), reproduced (failures, runs), findings
(each: kind, text), scenario, report, junit")]
pub struct Test {
    /// Number of runs with faults [default: 20, or 1 with --scenario]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub runs: Option<u32>,

    /// Take the faults and the number of nodes from this file; its time starts with the command
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seed", "faults", "nodes"])]
    pub scenario: Option<PathBuf>,

    /// Seed from which the faults are drawn [default: random]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,

    /// Kinds of faults to draw; the last three hit the leader [default: all]
    #[arg(long, value_name = "KIND,…", value_delimiter = ',',
          value_parser = PossibleValuesParser::new(plan::kinds()))]
    pub faults: Vec<String>,

    /// Name of the client whose endpoints the command gets
    #[arg(long, default_value = "app", value_name = "NAME", value_parser = check_client_name)]
    pub client: String,

    /// Time after which a run counts as hung [default: 5m; with drawn faults, 30s plus three times
    /// the first run]
    #[arg(long, value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Option<Duration>,

    /// Number of runs that measure how often a reduced failure reproduces
    #[arg(long, default_value_t = 5, value_name = "N")]
    pub repeat: u32,

    /// Record the beginning of each written value for the report
    #[arg(long)]
    pub values: bool,

    /// File for the scenario of a failure
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,

    /// File for the report, which is a single HTML page
    #[arg(long, value_name = "FILE")]
    pub report: Option<PathBuf>,

    /// File for the runs as JUnit XML
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,

    #[command(flatten)]
    pub cluster: ClusterOptions,

    /// Command to run, with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

pub async fn run(global: &Global, mut test: Test) -> CommandResult {
    let interrupt = Interrupt::new()?;
    let mut config = test.cluster.config(global)?;
    let has_leader = config.consensus.capabilities().stable_leader;
    let scenario = match &test.scenario {
        Some(file) => {
            let scenario = load(file, |scenario| {
                let mut errors = check_engine(scenario, test.cluster.engine.engine());
                if !has_leader {
                    errors.extend(check_leaderless(scenario));
                }
                errors
            })?;
            test.cluster.engine.add_flags(&scenario.etcd_flags);
            scenario
        }
        None => empty_scenario(config.nodes).map_err(Failure::usage)?,
    };
    if scenario.expected().next().is_some() {
        output::note("the scenario's expectations are ignored: the command's exit code decides");
    }
    config.nodes = scenario.nodes as u32;
    if scenario.lease {
        config.timings.lease_clock_error_millis.get_or_insert(CLOCK_ERROR_MILLIS);
    }
    config.validate().map_err(Failure::usage)?;

    let engine = test.cluster.engine.resolve(&mut config).await?;
    let mut results = Results::new(global.output, &test)?;
    let timeout = test.timeout.unwrap_or(FIRST_TIMEOUT);
    let mut session = Session { global, test: &test, config, engine, timeout, interrupt };
    let searched = search(&mut session, &scenario, &mut results).await;
    // A failure that was found is worth keeping, even if its reduction is interrupted.
    if searched.is_ok() || results.verdict == Verdict::Failed {
        results.publish()?;
    }
    searched.map(|()| match results.verdict {
        Verdict::Passed => 0,
        Verdict::Failed => Exit::Violated as u8,
        Verdict::FailsWithoutFaults => Exit::Failed as u8,
        Verdict::NotTested => Exit::Undecided as u8,
    })
}

async fn search(
    session: &mut Session<'_>,
    given: &Scenario,
    results: &mut Results<'_>,
) -> Result<(), Failure> {
    let test = session.test;
    let calm = Scenario { steps: Vec::new(), ..given.clone() };
    let name = "without faults";
    let first = results.add(name, &calm, session.run(name, &calm).await?)?;
    if first != Outcome::Passed {
        let advice = match results.run.clients.is_empty() {
            true => " It did not use the endpoints in ETCDCTL_ENDPOINTS.",
            false => "",
        };
        results.verdict =
            if first.is_failure() { Verdict::FailsWithoutFaults } else { Verdict::NotTested };
        results.summary = format!("Without any fault, the command {}.{advice}", results.run);
        return Ok(());
    }
    let mut planner = None;
    if test.scenario.is_none() {
        session.timeout = test.timeout.unwrap_or(FAULT_ALLOWANCE + results.run.lasted * 3);
        planner = Planner::new(&results.run, results.seed, &session.config, &test.faults);
    }
    if planner.is_none() && given.steps.is_empty() {
        results.summary = "None of the faults applies to the command's calls.".to_owned();
        return Ok(());
    }

    let runs = test.runs.unwrap_or(if planner.is_some() { 20 } else { 1 });
    let mut passed = 0;
    for number in 1..=runs {
        let drawn = planner.as_mut().map(|it| with_steps(given, it.draw())).transpose();
        let scenario = drawn.map_err(Failure::failed)?.unwrap_or_else(|| given.clone());
        let name = format!("run {number} of {runs}");
        let outcome = results.add(&name, &scenario, session.run(&name, &scenario).await?)?;
        if outcome.is_failure() {
            results.verdict = Verdict::Failed;
            results.summary = format!("In {name}, the command {}.", results.run);
            return reduce(session, scenario, results).await;
        }
        passed += u32::from(outcome == Outcome::Passed);
        planner.iter_mut().for_each(|it| it.learn(&results.run));
    }
    // Some drawn faults are bound to miss, but each fault of a written scenario is meant to fire.
    if passed == runs || (passed > 0 && planner.is_some()) {
        results.verdict = Verdict::Passed;
    }
    results.summary = format!("The command passed {passed} of {runs} runs with faults.");
    if passed < runs {
        results.summary += &format!(" In {}, a fault never fired.", runs - passed);
    }
    Ok(())
}

/// Removes the steps without which the command fails in the same way, and repeats the rest.
async fn reduce(
    session: &mut Session<'_>,
    scenario: Scenario,
    results: &mut Results<'_>,
) -> Result<(), Failure> {
    let exit_code = results.run.exit_code;
    let scenario =
        reduction::reduce(scenario, exit_code, &mut Reducer { session, results }).await?;
    let mut failures = 0;
    for runs in 1..=session.test.repeat {
        let name = format!("repeating the failure, {runs} of {}", session.test.repeat);
        failures += u32::from(session.run(&name, &scenario).await?.exit_code == exit_code);
        results.reproduced = Some(Reproduced { failures, runs });
    }
    Ok(())
}

/// Runs and prints the attempts of a reduction.
struct Reducer<'a, 's, 'r> {
    session: &'a mut Session<'s>,
    results: &'a mut Results<'r>,
}

impl reduction::Runner for Reducer<'_, '_, '_> {
    type Error = Failure;

    async fn run_without(
        &mut self,
        removed: &Step,
        scenario: &Scenario,
    ) -> Result<RunRecord, Failure> {
        let name = format!("trying without `{}`", removed.text);
        let run = self.session.run(&name, scenario).await?;
        self.results.print(format!("{name}: {run}"))?;
        Ok(run)
    }

    fn reduced(&mut self, scenario: &Scenario, run: RunRecord) {
        self.results.show(scenario, run);
    }
}
