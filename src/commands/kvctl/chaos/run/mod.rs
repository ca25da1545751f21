//! `kvctl chaos run`: runs a scenario on a live cluster.
//!
//! This module selects the cluster, configures an [experiment](kvraft_trial::experiment) with the
//! scenario's clients and faults, and prints the results.

mod comparison;
mod fit;
mod render;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use self::fit::{Monitoring, Target};
use super::lint::load;
use crate::experiment::accept::AcceptArgs;
use crate::experiment::no_room;
use crate::experiment::{READY_TIMEOUT, Terminal, Wording, on_new_cluster, start};
use kvraft_chaos::scenario::Scenario;
use kvraft_chaos::scenario::lint::check_cluster;
use kvraft_cli::Global;
use kvraft_cli::cluster::engine_options::EngineOptions;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::common::output_files::{self, FileKind, OutputFileArgs, OutputFiles};
use kvraft_cli::common::temporary_cluster::TemporaryCluster;
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output;
use kvraft_config::{ClusterConfig, ClusterDirectory, Home};
use kvraft_control::evidence::evidence_file;
use kvraft_control::evidence::keys::public_keys_file;
use kvraft_control::{ClusterStatus, MonitoringRequest, SupervisorClient};
use kvraft_core_api::Algorithm;
use kvraft_supervisor::engine::Feature;
use kvraft_supervisor::launch::StartOptions;
use kvraft_trial::convictions::evidence_copy;
use kvraft_trial::experiment::cluster::RunningCluster;
use kvraft_trial::experiment::watchdog::SupervisorWatchdog;
use kvraft_trial::experiment::{End, Experiment};
use kvraft_trial::scenario_faults::{self, ScenarioFaults, ScenarioResult};
use kvraft_trial::{Trial, TrialOptions, TrialVerdict, maintenance, report};
use kvraft_types::NodeId;

/// Run a scenario on a live cluster: its steps, its clients and its expectations
///
/// Clients use the cluster through every node and record the responses. Meanwhile, the steps run
/// and are printed as they happen. The nodes end every fault by themselves, even if this command is
/// killed. Ctrl-C heals all faults and reports the part that ran; a second Ctrl-C exits.
///
/// At the end the cluster must recover. The command then reads every key through every node,
/// compares the replicas, checks the history and evaluates the expectations of the scenario against
/// the measurements. The same file runs in the simulator: kvctl sim --scenario FILE. The keys
/// scenario/… are kept.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos run --list
  kvctl chaos run half-dead-leader --up
  kvctl chaos run ops/scenarios/paused-leader.toml --report report.html
  kvctl chaos run byzantine/lying-leader --up --consensus raft,bft
  kvctl chaos run game-day --up --report report.html --markdown summary.md
  kvctl chaos run game-day --engine etcd --skip-unsupported
  kvctl chaos run rings --up -o json | jq .expectations

Without --history and --report, both files are written to the cluster's directory (verify/…), or
with --up to .verify/… next to the clusters. The files of the last five runs are kept.

Exit codes: 0 all expectations held; 4 an expectation or a command failed, a step never began, or
the history is contradictory; 5 something could not be checked; 2 the scenario is invalid or does
not fit this cluster; 130 interrupted, without a violation so far.")]
pub struct Run {
    /// Scenario to run: a file, or the name of a built-in one
    #[arg(value_name = "FILE", required = true)]
    pub file: Option<PathBuf>,
    /// List the built-in scenarios
    #[arg(long, conflicts_with = "file")]
    pub list: bool,
    /// Start a cluster for the scenario, and remove it with all its data at the end; --engine
    /// implies this
    #[arg(long, default_value_if("engine", clap::builder::ArgPredicate::IsPresent, "true"))]
    pub up: bool,
    /// Algorithm of that cluster [default: raft]; `raft,bft` runs the scenario on each, and shows
    /// the verdicts side by side
    #[arg(long, requires = "up", value_delimiter = ',', value_name = "raft|bft")]
    pub consensus: Vec<Algorithm>,
    /// Seed for random decisions [default: that of the scenario]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub accept: AcceptArgs,
    #[command(flatten)]
    pub files: OutputFileArgs,
    /// File for the steps and their results as Markdown
    #[arg(long, value_name = "FILE")]
    pub markdown: Option<PathBuf>,
    /// Allow the steps `run`, which are shell commands
    #[arg(long)]
    pub allow_commands: bool,
    /// Leave out the steps that the engine lacks, and the expectations on alerts without Prometheus
    #[arg(long)]
    pub skip_unsupported: bool,
    /// Proceed even if a step outlasts `heal`, or on a protected cluster
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub engine: EngineOptions,
}

/// Time allowed for checking the history.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

/// A new Prometheus scrapes the nodes one after the other. Until it has evaluated its rules with
/// all of them, an alert with a short window takes the last ones for missing.
const ALERT_WARM_UP: Duration = Duration::from_secs(4);
/// Clock error configured for a new cluster if leaders are to serve reads by lease.
pub const CLOCK_ERROR_MILLIS: u64 = 5;

pub fn job(command: Run) -> Job {
    let may_last = command.yes;
    match command.up || command.list {
        true => Job::new(Needs::NoCluster, command, run).with_own_cluster(),
        false => Job::new(Needs::Session, command, run).destructive(may_last),
    }
}

async fn run(global: &Global, mut command: Run) -> CommandResult {
    let Some(file) = command.file.clone() else { return list(global) };
    let mut interrupt = Interrupt::new()?;
    let engine = if command.up { command.engine.engine() } else { global.cluster().engine() };
    let monitoring = if command.up { Monitoring::OfNewCluster } else { Monitoring::Unknown };
    let target = Target { engine, algorithms: &command.consensus, monitoring };
    let scenario = load(&file, |scenario| target.fit(&command, scenario))?;
    let has_taken_flags = command.engine.add_flags(&scenario.etcd_flags);
    let needs_flags = !scenario.etcd_flags.is_empty() && !engine.supports(Feature::NodeSettings);
    if needs_flags && !has_taken_flags {
        output::warn("the scenario's etcd_flags apply only to a new cluster: add --engine etcd");
    }
    if !command.up {
        let directory = global.cluster().directory()?;
        let running = global.cluster().supervisor().await;
        let hint = "or add --up, which starts a temporary cluster for the scenario";
        let supervisor = running.map_err(|failure| failure.next(hint))?;
        command.engine.check_existing(&directory)?;
        let status = supervisor.status().await?;
        let nodes: BTreeSet<NodeId> = status.nodes.iter().map(|state| state.node).collect();
        // A supervisor for other machines has no Prometheus.
        let sidecars = supervisor.ops(&MonitoringRequest::Look).await.unwrap_or_default();
        let monitoring = Monitoring::Running(&sidecars);
        let target = Target { engine, algorithms: &[status.consensus()], monitoring };
        let fits = |scenario: &mut Scenario| {
            [check_cluster(scenario, &nodes, &status.network), target.fit(&command, scenario)]
                .concat()
        };
        let scenario = load(&file, fits).map_err(|failure| failure.next(hint))?;
        require_lease_reads(&scenario, &directory)?;
        start::wait_until_writable(global, &supervisor, READY_TIMEOUT).await?;
        let runs = output_files::runs_directory(&directory);
        let watchdog =
            SupervisorWatchdog { directory: &directory, start_options: StartOptions::default() };
        let result =
            run_scenario(global, &command, scenario, watchdog, &runs, &mut interrupt).await?;
        render::print_results(global, &result)?;
        return Ok(result.exit_code());
    }
    if command.consensus.len() > 1 {
        return comparison::run(global, &command, &scenario, &mut interrupt).await;
    }
    let algorithm = command.consensus.first().copied().unwrap_or_default();
    let config = temporary_config(global, &scenario, algorithm)?;
    let result = run_on_new_cluster(global, &command, scenario, &config, &mut interrupt).await?;
    render::print_results(global, &result)?;
    Ok(result.exit_code())
}

fn list(global: &Global) -> CommandResult {
    let names = Vec::from_iter(crate::manual::SCENARIOS.iter().map(|(name, _)| *name));
    match global.output {
        output::Format::Json => output::json(&serde_json::json!({ "scenarios": names }))?,
        output::Format::Table | output::Format::Name => names.iter().try_for_each(output::line)?,
    }
    Ok(0)
}

/// Returns the settings of a new cluster for the scenario.
fn temporary_config(
    global: &Global,
    scenario: &Scenario,
    algorithm: Algorithm,
) -> Result<ClusterConfig, Failure> {
    let mut config = ClusterConfig::new(global.name.clone(), scenario.nodes as u32);
    config.consensus = algorithm;
    config.timings.lease_clock_error_millis = scenario.lease.then_some(CLOCK_ERROR_MILLIS);
    if let Some(regions) = &scenario.regions {
        config.timings.fit(regions, &scenario.round_trips);
        config.regions = Some(regions.clone());
        config.round_trips = Some(scenario.round_trips.clone());
    }
    let unfit = |why| format!("{} does not fit --consensus {algorithm}: {why}", scenario.file);
    config.validate().map_err(|why| Failure::usage(unfit(why)))?;
    Ok(config)
}

async fn run_on_new_cluster(
    global: &Global,
    command: &Run,
    scenario: Scenario,
    config: &ClusterConfig,
    interrupt: &mut Interrupt,
) -> Result<ScenarioRunResult, Failure> {
    let mut config = config.clone();
    let engine = command.engine.resolve(&mut config, &[]).await?;
    let cluster = TemporaryCluster::new(&config, &engine)?;
    on_new_cluster(cluster, config.nodes, interrupt, async |cluster, _, interrupt| {
        let runs = output_files::temporary_runs_directory(&Home::from_environment()?);
        if scenario.needs_alerts() {
            let _progress =
                output::Progress::spinner("waiting until Prometheus monitors every node");
            let supervisor =
                SupervisorClient::connect(&cluster.directory.supervisor_address()).await?;
            supervisor.ops(&fit::monitoring_request(&scenario)?).await?;
            tokio::time::sleep(ALERT_WARM_UP).await;
        }
        let start_options = TemporaryCluster::start_options();
        let watchdog = SupervisorWatchdog { directory: &cluster.directory, start_options };
        run_scenario(global, command, scenario, watchdog, &runs, interrupt).await
    })
    .await
}

/// Copies the evidence against liars and the public keys beside the report, because a temporary
/// cluster is deleted.
fn keep_evidence(status: &ClusterStatus, files: &OutputFiles) -> Result<(), Failure> {
    let copy = |from: PathBuf, to: PathBuf| {
        let copied = std::fs::copy(from, &to);
        copied.map_err(|error| Failure::failed(format!("cannot write {}: {error}", to.display())))
    };
    for node in status.nodes.iter().map(|it| it.node) {
        let evidence = evidence_file(&status.directory, node);
        if evidence.exists() {
            copy(evidence, evidence_copy(&files.report, node))?;
            let keys = public_keys_file(&status.directory);
            copy(keys, files.report.with_extension("public-keys.toml"))?;
        }
    }
    Ok(())
}

/// Fails if the scenario needs reads by lease and the cluster is not configured for them.
fn require_lease_reads(scenario: &Scenario, directory: &ClusterDirectory) -> Result<(), Failure> {
    let config = ClusterConfig::read(&directory.cluster_toml())?;
    match scenario.lease && config.timings.lease_clock_error_millis.is_none() {
        false => Ok(()),
        true => Err(Failure::usage(format!(
            "{} needs lease reads, but this cluster has them disabled",
            scenario.file
        ))
        .next(
            "set `lease_clock_error_millis` in its cluster.toml, or start a new cluster with --up",
        )),
    }
}

/// Results of a scenario, with their files.
pub struct ScenarioRunResult {
    result: ScenarioResult,
    output_files: OutputFiles,
}

impl ScenarioRunResult {
    fn verdict(&self) -> TrialVerdict {
        self.result.judgement.result.verdict
    }

    fn is_interrupted(&self) -> bool {
        self.result.end == End::Interrupted
    }

    /// A violation in the part that ran matters more than the interrupt.
    fn exit_code(&self) -> u8 {
        match self.verdict() {
            TrialVerdict::Unknown if self.is_interrupted() => Exit::Interrupted as u8,
            verdict => verdict.exit_code(),
        }
    }
}

/// Runs the scenario on the watchdog's cluster. `runs` is the directory for the files of runs.
async fn run_scenario(
    global: &Global,
    command: &Run,
    scenario: Scenario,
    watchdog: SupervisorWatchdog<'_>,
    runs: &Path,
    interrupt: &mut Interrupt,
) -> Result<ScenarioRunResult, Failure> {
    let scenario = Arc::new(scenario);
    let seed = command.seed.unwrap_or(scenario.seed);
    let output_files = OutputFiles::choose(&command.files, runs, seed)?;
    command
        .markdown
        .iter()
        .try_for_each(|path| output_files::check_writable(path, FileKind::Summary))?;
    scenario.skipped.iter().for_each(|skipped| output::note(format!("skipped {skipped}")));
    let supervisor = watchdog.directory.supervisor_address();
    let cluster = RunningCluster::connect(&supervisor, global.login.get()?).await?;
    let workload = scenario_faults::workload(&scenario);
    let options = TrialOptions {
        seed,
        // A scenario may fill a cluster of its own on purpose.
        quota: if command.up {
            Default::default()
        } else {
            cluster.guard_quota(workload.rate).await.map_err(no_room)?
        },
        workload,
        covers_every_node: false,
        checks_soundness: false,
        history: Some(output_files.create_history()?),
        prefix: "scenario/",
        joins: scenario.joins(),
        compaction: maintenance::compaction(&scenario),
        evidence_beside: command.up.then(|| output_files.report.clone()),
    };
    // Nothing may be compacted before this check.
    maintenance::check_allowed(&scenario, &cluster.status, command.yes)?;
    let trial = Trial::start(&cluster, options).await?;
    let clock = trial.history_handle();
    let mut faults = ScenarioFaults::start(&scenario, &cluster, command.yes, clock).await?;
    faults.runner.watch_alerts();
    let command_line = format!("kvctl chaos run {}", scenario.name);
    let wording = Wording {
        command: &command_line,
        prints_steps: true,
        has_faults: true,
        ..Wording::default()
    };
    let terminal =
        Terminal::new(global, wording, Some(&output_files)).accepting(command.accept.bugs());
    let experiment = Experiment { load: trial, faults, watchdog: Some(watchdog) };
    let observed = terminal.run(experiment, interrupt).await?;
    let record = observed.observations;
    if command.up {
        keep_evidence(&cluster.status, &output_files)?;
    }
    let judgement = terminal.check(record, CHECK_TIMEOUT, interrupt).await?;
    let result = observed.faults.evaluate(judgement, observed.end);
    terminal.write_reports(&result.judgement)?;
    if let Some((path, text)) = command.markdown.as_ref().zip(report::markdown(&result.judgement)) {
        output_files::write(path, FileKind::Summary, &text)?;
    }
    drop(terminal);
    Ok(ScenarioRunResult { result, output_files })
}
