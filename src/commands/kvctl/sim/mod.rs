//! `kvctl sim`: runs simulated clusters by the thousand.

mod known_bugs;
mod pool;
mod render;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};

use kvraft_cli::Global;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::common::output_files::{self, FileKind};
use kvraft_cli::common::units;
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output::{self, Format};
use kvraft_sim::bug_search::WITH_MINORITY;
use kvraft_sim::known_bug_search::seed_in;
use kvraft_sim::saved_run::SavedRun;
use kvraft_sim::scenario_runner::support::{rehearsal, unsupported_steps};
use kvraft_sim::{Algorithm, Report, Schedule, Simulate, SimulationOptions};
use kvraft_text::advice::Command;
use kvraft_types::known_bugs::KnownBug;

/// Run whole clusters in a simulator, and check Raft's guarantees
///
/// Each seed is one run of a cluster. It executes the same code as a real node, but time, network
/// and disks are simulated, and all randomness comes from the seed. Nodes crash, disks lose data,
/// links drop messages and clocks drift. The simulator checks Raft's safety properties after every
/// step. Once the faults end, the cluster must make progress. The model of `kvctl verify` then
/// checks every response, also those of transactions, leases and watches. A seed that fails can be
/// repeated, described step by step and reduced to a small failure.
///
/// With `--consensus bft`, the nodes run Simplex instead of Raft, and some of them lie.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl sim                            run a thousand seeds
  kvctl sim --seeds 20000 --jobs 2
  kvctl sim --seed 7 --trace           trace one run
  kvctl sim --seed 7 --shrink          find the smallest run that fails like seed 7
  kvctl sim --seed 7 --shrink --save life.json
  kvctl sim --life life.json --trace   repeat the saved run, even if seed 7 has changed since
  kvctl sim --scenario ops/scenarios/half-dead-leader.toml --seeds 100
  kvctl sim --users                    run seeds whose clients have different rights
  kvctl sim --hosts                    run seeds with an operator's procedures and slow links
  kvctl sim --consensus bft            run seeds in which nodes lie
  kvctl sim --bug figure-8             enable a known bug and show its effect
  kvctl sim --bugs                     check that each known bug is caught, with no false alarms

Exit codes: 0 nothing broke (with --bug, --bugs: all were caught), 4 a violation (or a missed bug),
2 the scenario is invalid.")]
pub struct Sim {
    /// Number of seeds to run
    #[arg(long, default_value_t = 1000, value_name = "N",
          value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: u64,
    /// Consensus algorithm; bft tolerates nodes that lie, and needs at least four nodes
    #[arg(long, default_value = "raft", value_name = "NAME", value_parser = algorithm_parser(),
          conflicts_with_all = ["life", "bug"])]
    pub consensus: Algorithm,
    /// First seed to run
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub from: u64,
    /// Run the seeds from 7000000000000000 on, whose clients write as users while their roles
    /// change
    #[arg(long, conflicts_with_all = ["seed", "life", "scenario", "bug", "bugs"])]
    pub users: bool,
    /// Run the seeds from 8000000000000000 on, in which an operator wipes, restores and recovers
    /// standalone hosts, or their links are slow
    #[arg(long, conflicts_with_all = ["seed", "life", "scenario", "bug", "bugs", "users",
                                      "consensus"])]
    pub hosts: bool,
    /// Seed to run alone
    #[arg(long, value_name = "N", conflicts_with_all = ["seeds", "from", "bugs"])]
    pub seed: Option<u64>,
    /// Saved simulation to run alone, as written by `--save`
    #[arg(long, value_name = "FILE",
          conflicts_with_all = ["seeds", "from", "seed", "nodes", "duration", "scenario", "bug",
                                "bugs"])]
    pub life: Option<PathBuf>,
    /// Number of nodes in each cluster, or a range to choose from
    #[arg(long, default_value = "1..7", value_name = "N..M", value_parser = parse_nodes)]
    pub nodes: (u64, u64),
    /// Scenario to run instead of random faults
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nodes", "duration", "bug", "bugs"])]
    pub scenario: Option<PathBuf>,
    /// Number of threads [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=512))]
    pub jobs: Option<u16>,
    /// Simulated time for which faults occur in each run
    #[arg(long, value_name = "TIME", value_parser = units::parse_positive_duration)]
    pub duration: Option<Duration>,
    /// Describe the run step by step
    #[arg(long)]
    pub trace: bool,
    /// Reduce the failing run to the smallest one, and describe it
    #[arg(long, conflicts_with = "bug")]
    pub shrink: bool,
    /// File in which to save the run, reduced if --shrink is given
    #[arg(long, value_name = "FILE", conflicts_with_all = ["scenario", "bug", "bugs"])]
    pub save: Option<PathBuf>,
    /// Known bug to enable; kvctl searches for a run in which it does harm, reduces it and
    /// describes it
    #[arg(long, value_name = "BUG", value_parser = bug_parser(),
          conflicts_with_all = ["seeds", "nodes", "bugs"])]
    pub bug: Option<KnownBug>,
    /// Enable each known bug of the algorithm in turn, and check that it is caught
    #[arg(long, conflicts_with_all = ["seeds", "nodes"])]
    pub bugs: bool,
}

/// Returns a parser for the names of the known bugs.
fn bug_parser() -> impl TypedValueParser<Value = KnownBug> {
    let names = PossibleValuesParser::new(KnownBug::all().map(|bug| bug.row().slug));
    names.try_map(|name| KnownBug::named(&name).ok_or("unknown bug"))
}

fn algorithm_parser() -> impl TypedValueParser<Value = Algorithm> {
    let names = PossibleValuesParser::new(Algorithm::ALL.map(Algorithm::slug));
    names.try_map(|name| Algorithm::ALL.into_iter().find(|it| it.slug() == name).ok_or("unknown"))
}

/// Parses a number of nodes or a range: `5`, `3..7` or `3-7`.
fn parse_nodes(text: &str) -> Result<(u64, u64), String> {
    let wrong = || format!("`{text}` is not a valid number of nodes: write `5` or `3..7`");
    let (least, most) = text.split_once("..").or(text.split_once('-')).unwrap_or((text, text));
    let number = |text: &str| text.trim().parse::<u64>().map_err(|_| wrong());
    let (least, most) = (number(least)?, number(most.trim_start_matches('='))?);
    if least < 1 || most > 31 || least > most {
        return Err(format!("{text}: a cluster has 1 to 31 nodes, the smaller number first"));
    }
    Ok((least, most))
}

/// Smallest cluster that tolerates a liar.
const MIN_BYZANTINE_NODES: u64 = 4;

impl Sim {
    fn jobs(&self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        self.jobs.map_or(cores, usize::from)
    }

    /// Refuses what a Byzantine cluster cannot do, and raises the default number of nodes.
    fn prepare_byzantine(&mut self) -> Result<(), Failure> {
        let users = kvraft_sim::swarm::USER_SEEDS;
        let (first, count) = self.seed.map_or((self.from, self.seeds), |seed| (seed, 1));
        if first < users.end && first.saturating_add(count) > users.start {
            return Err(Failure::usage(format!(
                "--consensus bft does not support users, which the seeds from {} to {} have",
                users.start,
                users.end - 1
            )));
        }
        if self.scenario.is_some() {
            return Err(Failure::usage("--consensus bft does not support scenarios"));
        }
        // Scripts name either range to mean the default.
        if [SimulationOptions::default().nodes, WITH_MINORITY].contains(&self.nodes) {
            self.nodes.0 = MIN_BYZANTINE_NODES;
        }
        if self.nodes.0 < MIN_BYZANTINE_NODES {
            return Err(Failure::usage(format!(
                "fewer than {MIN_BYZANTINE_NODES} nodes tolerate no liar: use --nodes \
                 {MIN_BYZANTINE_NODES} or more"
            )));
        }
        Ok(())
    }

    fn plan(&self) -> Result<SimulationOptions, Failure> {
        let defaults = SimulationOptions::default();
        if let Some(path) = &self.scenario {
            let scenario = rehearsal(crate::chaos::load(path, |file| unsupported_steps(file))?);
            scenario.skipped.iter().for_each(|skipped| output::note(format!("skipped {skipped}")));
            return Ok(kvraft_sim::swarm::options_for(scenario));
        }
        let duration = self.duration.unwrap_or(defaults.duration);
        Ok(SimulationOptions { nodes: self.nodes, duration, ..defaults })
    }
}

pub fn job(command: Sim) -> Job {
    Job::new(Needs::NoCluster, command, run)
}

async fn run(global: &Global, mut command: Sim) -> CommandResult {
    if command.users {
        command.from = seed_in(kvraft_sim::swarm::USER_SEEDS, command.from);
    } else if command.hosts {
        command.from = seed_in(kvraft_sim::swarm::HOST_SEEDS, command.from);
        if command.nodes == SimulationOptions::default().nodes {
            command.nodes = WITH_MINORITY;
        }
    }
    if command.consensus.capabilities().signatures {
        command.prepare_byzantine()?;
    }
    let is_one = command.seed.is_some() || command.life.is_some();
    if (command.trace || command.shrink) && !is_one && command.bug.is_none() {
        return Err(Failure::usage("--trace and --shrink need one run: add --seed N"));
    }
    if command.save.is_some() && !is_one {
        return Err(Failure::usage("--save needs one run: add --seed N"));
    }
    kvraft_cli::output::quiet_panics(pool::THREAD);
    if command.bugs {
        return known_bugs::check_all(global, &command).await;
    }
    if let Some(bug) = command.bug {
        return known_bugs::show_one(global, &command, bug).await;
    }
    let (schedule, replay) = match (command.seed, &command.life) {
        (Some(seed), _) => {
            let plan = command.plan()?;
            let algorithm = command.consensus;
            (algorithm.draw(seed, &plan), render::replay_command(algorithm, seed, &plan))
        }
        (None, Some(file)) => {
            let saved = load(file)?;
            command.consensus = saved.consensus;
            (saved.schedule, Command::kvctl("sim --life").path(file).to_string())
        }
        (None, None) => return run_many(global, &command).await,
    };
    run_one(global, &command, schedule, replay).await
}

/// Runs one simulation. `replay` is the command that repeats it.
async fn run_one(
    global: &Global,
    command: &Sim,
    schedule: Schedule,
    replay: String,
) -> CommandResult {
    let mut interrupt = Interrupt::new()?;
    if command.shrink {
        let is_json = global.output == Format::Json;
        if let Some((schedule, report)) =
            pool::shrink(&mut interrupt, command.consensus, schedule.clone()).await?
        {
            command.save(&schedule, &report)?;
            match is_json {
                true => render::print_run(global, format!("{replay} --shrink"), &report)?,
                false => render::print_shrunk(&schedule, &report, command.trace)?,
            }
            return Ok(Exit::Violated as u8);
        }
        if !is_json {
            let seed = schedule.seed;
            output::line(format!("seed {seed}: nothing breaks, so there is nothing to shrink"))?;
            return Ok(0);
        }
    }
    let trace = command.trace;
    if trace && global.output == Format::Table {
        render::print_schedule(&schedule)?;
    }
    let report = pool::run_one(&mut interrupt, command.consensus, schedule.clone(), trace).await?;
    command.save(&schedule, &report)?;
    let failed = report.broken.is_some();
    render::print_run(global, replay, &report)?;
    Ok(if failed { Exit::Violated as u8 } else { 0 })
}

/// Reads a simulation that was written by `--save`.
fn load(file: &Path) -> Result<SavedRun, Failure> {
    let wrong = |why: String| Failure::usage(format!("{}: {why}", file.display()));
    let text = kvraft_text::limited::read_text(file, MAX_SAVED_RUN_BYTES)
        .map_err(|error| wrong(error.to_string()))?;
    SavedRun::from_json(&text).map_err(wrong)
}

/// Maximum size in bytes of a file with a simulation.
const MAX_SAVED_RUN_BYTES: u64 = 16 << 20;

impl Sim {
    /// Writes the simulation to the file given by `--save`.
    fn save(&self, schedule: &Schedule, report: &Report) -> Result<(), Failure> {
        let Some(file) = &self.save else { return Ok(()) };
        let about = match &report.broken {
            Some((broken, at)) => {
                // The other lines describe every node.
                let how = broken.how.lines().next().unwrap_or_default();
                format!("after {at}, {} is broken: {how}", broken.rule.name)
            }
            None => "nothing breaks".to_owned(),
        };
        let wrong = |why: String| Failure::failed(format!("cannot save {}: {why}", file.display()));
        let text = SavedRun { about, consensus: self.consensus, schedule: schedule.clone() }
            .to_json()
            .map_err(wrong)?;
        output_files::write(file, FileKind::Simulation, &text)?;
        output::note(format!("saved: {}", Command::kvctl("sim --life").path(file)));
        Ok(())
    }
}

/// Runs many simulations.
async fn run_many(global: &Global, command: &Sim) -> CommandResult {
    let plan = command.plan()?;
    let Some(last) = command.from.checked_add(command.seeds) else {
        return Err(Failure::usage("there are no seeds beyond 2⁶⁴"));
    };
    let what = format!("{} seeds", command.seeds);
    let (seeds, jobs) = (command.from..last, command.jobs());
    let mut interrupt = Interrupt::new()?;
    let totals =
        pool::run(&mut interrupt, command.consensus, seeds, &plan, jobs, &what, false).await?;
    render::print_summary(global, command, &plan, &totals)?;
    Ok(match (totals.violations.is_empty(), totals.interrupted) {
        (false, _) => Exit::Violated as u8,
        (true, true) => Exit::Interrupted as u8,
        (true, false) => 0,
    })
}
