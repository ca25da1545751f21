//! `kvctl chaos run`: runs a scenario on a live cluster.
//!
//! [`trial::scenario_runner`](kvraft_trial::scenario_runner) runs the steps. The clients and the
//! verdict are those of `kvctl verify`, and [`scenario`](kvraft_scenario) checks the expectations.
//! This module selects the cluster and prints the results.

mod comparison;
mod render;

use std::collections::BTreeSet;
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::lint::{load, load_with_settings};
use crate::cluster::engine_options::EngineOptions;
use crate::cluster::{self, TemporaryCluster};
use crate::failure::{CommandResult, Exit, Failure};
use crate::interrupt::Interrupt;
use crate::verify;
use crate::verify::output_files::{self, OutputFileArgs, OutputFiles};
use crate::verify::supervisor_watchdog::SupervisorWatchdog;
use crate::{Global, connection, output};
use kvraft_checker::judge::SubjectVerdict;
use kvraft_config::{ClusterConfig, ClusterDirectory, Home};
use kvraft_consensus::Algorithm;
use kvraft_control::{ClusterStatus, SupervisorClient};
use kvraft_evidence::evidence_file;
use kvraft_scenario::lint::{check_cluster, check_leaderless};
use kvraft_scenario::{ExpectationResult, Finding, Scenario, Timeline, evaluate};
use kvraft_supervisor::engine::Feature;
use kvraft_supervisor::launch::StartOptions;
use kvraft_trial::check::Unmet;
use kvraft_trial::credentials::ClientCredentials;
use kvraft_trial::engine_fit::check_engine;
use kvraft_trial::final_checks::{self, FinalChecks};
use kvraft_trial::load_generator::add_kubernetes;
use kvraft_trial::scenario_runner::{POLL_INTERVAL, TimedMessage, check_fired, set_login};
use kvraft_trial::verdict::ClusterDescription;
use kvraft_trial::workload::{KUBERNETES, parse_kinds};
use kvraft_trial::{
    HistoryHandle, LeaderMonitor, LiveScenarioRunner, LoadGenerator, NodeEndpoints, Statistics,
    TrialCheck, TrialRecording, TrialResult, TrialVerdict, Workload, WorkloadKind, maintenance,
    report,
};
use kvraft_types::NodeId;

/// Run a scenario on a live cluster: its steps, its clients and its expectations
///
/// Clients use the cluster through every node and record the responses. Meanwhile, the steps run
/// and are printed as they happen. The nodes end every fault by themselves, even if this command is
/// killed; Ctrl-C heals all faults.
///
/// At the end the cluster must recover. The command then reads every key through every node,
/// compares the replicas, checks the history and evaluates the expectations of the scenario against
/// the measurements. The same file runs in the simulator: kvctl sim --scenario FILE. The keys
/// scenario/… are kept.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos run ops/scenarios/half-dead-leader.toml --up
  kvctl chaos run ops/scenarios/paused-leader.toml --report report.html
  kvctl chaos run ops/scenarios/byzantine/lying-leader.toml --up --consensus raft,bft
  kvctl chaos run ops/scenarios/bridge.toml --engine etcd
  kvctl chaos run ops/scenarios/rings.toml --up -o json | jq .expectations

Without --history and --report, both files are written to the cluster's directory (verify/…), or
with --up to .verify/… next to the clusters. The files of the last five runs are kept.

Exit codes: 0 all expectations held; 4 an expectation failed, a step never began, or the history is
contradictory; 5 something could not be checked; 2 the scenario is invalid or does not fit this
cluster.

JSON fields: schema_version, scenario, seed, verdict (valid, violation, unknown), steps: line, text,
began_seconds, ended_seconds; never_began: line, why; expectations: line, text, held (yes, no,
unknown), measured; checks: name, held, detail (as in kvctl verify); told: seconds, what; history:
path, lines, xxh3; report. With two algorithms: schema_version, runs: consensus and these fields;
the exit code is that of the worse verdict.")]
pub struct Run {
    /// Scenario to run
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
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
    pub files: OutputFileArgs,
    /// Proceed even on a protected cluster
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub engine: EngineOptions,
    /// Workloads that the scenario names.
    #[arg(skip)]
    workloads: Vec<String>,
}

/// Time allowed for the cluster to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// Time allowed for checking the history.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);
/// Clock error configured for a new cluster if leaders are to serve reads by lease.
pub const CLOCK_ERROR_MILLIS: u64 = 5;

pub async fn run(global: &Global, mut command: Run) -> CommandResult {
    let mut interrupt = Interrupt::new()?;
    let engine = if command.up { command.engine.engine() } else { connection::engine(global) };
    let fits_core = |scenario: &Scenario, algorithms: &[Algorithm]| {
        let mut errors = check_engine(scenario, engine);
        if algorithms.iter().any(|it| !it.capabilities().stable_leader) {
            errors.extend(check_leaderless(scenario));
        }
        errors
    };
    let (scenario, settings) =
        load_with_settings(&command.file, |it| fits_core(it, &command.consensus))?;
    command.workloads = settings.workloads;
    let has_taken_flags = command.engine.add_flags(&settings.etcd_flags);
    let needs_flags = !settings.etcd_flags.is_empty() && !engine.supports(Feature::NodeSettings);
    if needs_flags && !has_taken_flags {
        output::warn("the scenario's etcd_flags apply only to a new cluster: add --engine etcd");
    }
    if !command.up {
        let directory = connection::directory(global)?;
        let running = cluster::supervisor(global).await;
        let hint = "or start a temporary cluster for the scenario: kvctl chaos run FILE --up";
        let supervisor = running.map_err(|failure| failure.next(hint))?;
        command.engine.check_existing(&directory)?;
        let status = supervisor.status().await?;
        let nodes: BTreeSet<NodeId> = status.nodes.iter().map(|state| state.node).collect();
        let fits = |it: &Scenario| {
            [check_cluster(it, &nodes), fits_core(it, &[status.consensus()])].concat()
        };
        let scenario = load(&command.file, fits).map_err(|failure| failure.next(hint))?;
        require_lease_reads(&scenario, &directory)?;
        verify::start::wait_until_writable(global, &supervisor, READY_TIMEOUT).await?;
        let (runs, start_options) =
            (output_files::runs_directory(&directory), StartOptions::default());
        let target = TargetCluster { directory: &directory, start_options, runs };
        let result = run_scenario(global, &command, scenario, target, &mut interrupt).await?;
        render::print_results(global, &result)?;
        return Ok(exit_code(&[result.verdict()]));
    }
    if command.consensus.len() > 1 {
        return comparison::run(global, &command, &scenario, &mut interrupt).await;
    }
    let algorithm = command.consensus.first().copied().unwrap_or_default();
    let config = temporary_config(global, &scenario, algorithm)?;
    let result = run_on_new_cluster(global, &command, scenario, &config, &mut interrupt).await?;
    render::print_results(global, &result)?;
    Ok(exit_code(&[result.verdict()]))
}

fn exit_code(verdicts: &[TrialVerdict]) -> u8 {
    match verdicts {
        _ if verdicts.contains(&TrialVerdict::Violation) => Exit::Violated as u8,
        _ if verdicts.contains(&TrialVerdict::Unknown) => Exit::Undecided as u8,
        _ => 0,
    }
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
    let engine = command.engine.resolve(&mut config).await?;
    let cluster = TemporaryCluster::new(&config, &engine)?;
    let started = tokio::select! {
        started = cluster.start(config.nodes, READY_TIMEOUT) => started,
        () = interrupt.signalled() => Err(Failure::new(Exit::Interrupted, "interrupted")),
    };
    let ended = match started {
        Ok(_) => {
            let runs = output_files::temporary_runs_directory(&Home::from_environment()?);
            let target = TargetCluster {
                directory: &cluster.directory,
                start_options: TemporaryCluster::start_options(),
                runs,
            };
            run_scenario(global, command, scenario, target, interrupt).await
        }
        Err(failure) => Err(failure),
    };
    cluster.tear_down(ended).await
}

/// Copies the evidence against liars beside the report, because a temporary cluster is deleted.
fn keep_evidence(
    status: &ClusterStatus,
    files: &OutputFiles,
    checks: &mut [TrialCheck],
) -> Result<(), Failure> {
    for node in status.nodes.iter().map(|it| it.node) {
        let from = evidence_file(&status.directory, node);
        if from.exists() {
            let to = files.report.with_extension(format!("node-{node}.json"));
            std::fs::copy(&from, &to).map_err(|error| {
                Failure::failed(format!("cannot write {}: {error}", to.display()))
            })?;
            for check in &mut *checks {
                check.detail =
                    check.detail.replace(&*from.to_string_lossy(), &to.to_string_lossy());
            }
        }
    }
    Ok(())
}

/// Cluster on which the scenario runs.
struct TargetCluster<'c> {
    directory: &'c ClusterDirectory,
    /// Options for starting its supervisor again if it dies.
    start_options: StartOptions,
    /// Directory for the files of runs.
    runs: PathBuf,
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

/// Results of a scenario.
pub struct ScenarioRunResult {
    scenario: Arc<Scenario>,
    record: TrialRecording,
    judgement: TrialResult,
    checked_in: Duration,
    timeline: Timeline,
    /// Index of the step that never began, and the reason.
    never_began: Option<(usize, String)>,
    findings: Vec<Finding>,
    events: Vec<TimedMessage>,
    output_files: OutputFiles,
}

impl ScenarioRunResult {
    /// Combines all results. One broken expectation is a violation, and an unknown result is never
    /// valid.
    fn verdict(&self) -> TrialVerdict {
        let any = |held| self.findings.iter().any(|finding| finding.held == held);
        match self.judgement.verdict {
            TrialVerdict::Violation => TrialVerdict::Violation,
            _ if any(ExpectationResult::No) || self.never_began.is_some() => {
                TrialVerdict::Violation
            }
            TrialVerdict::Unknown => TrialVerdict::Unknown,
            TrialVerdict::Valid if any(ExpectationResult::Unknown) => TrialVerdict::Unknown,
            TrialVerdict::Valid => TrialVerdict::Valid,
        }
    }
}

fn workload(scenario: &Scenario, kinds: Vec<WorkloadKind>) -> Workload {
    let wanted = &scenario.workload;
    let rate = wanted.clients as f64 / wanted.pause.as_secs_f64().max(1e-6);
    Workload {
        clients: wanted.clients as u32,
        kinds,
        rate: (rate as u32).max(1),
        keys: wanted.keys as u32,
        timeout_millis: (wanted.timeout.as_millis() as u64).max(1),
        // Rounding must not turn some reads into none, or most into all.
        read_percent: match wanted.reads {
            all if all <= 0.0 || all >= 1.0 => (all * 100.0) as u64,
            some => ((some * 100.0).round() as u64).clamp(1, 99),
        },
        ..Workload::default()
    }
}

async fn run_scenario(
    global: &Global,
    command: &Run,
    scenario: Scenario,
    target: TargetCluster<'_>,
    interrupt: &mut Interrupt,
) -> Result<ScenarioRunResult, Failure> {
    let TargetCluster { directory, start_options, runs } = target;
    let scenario = Arc::new(scenario);
    let seed = command.seed.unwrap_or(scenario.seed);
    let output_files = OutputFiles::choose(&command.files, &runs, seed)?;
    let supervisor = directory.supervisor_address();
    let status = SupervisorClient::connect(&supervisor).await?.status().await?;
    let nodes = NodeEndpoints::running(&status);
    let credentials = ClientCredentials::of(&status, global.login.get()?)?;
    credentials.test(&nodes, "scenario/").await?;
    let workload = workload(&scenario, parse_kinds(&command.workloads).map_err(Failure::usage)?);
    workload.validate().map_err(Failure::usage)?;
    let history = BufWriter::with_capacity(256 << 10, output_files.create_files()?);
    // Nodes that join during the run are also read at the end.
    let readers = nodes.len() as u64 + scenario.joins();
    let (clients, watchers) = LoadGenerator::lanes(&workload, &nodes);
    let lanes = clients + watchers + readers;
    let history_handle = HistoryHandle::start(lanes, Some(Box::new(history) as Box<dyn Write>));
    let prefix = format!("scenario/{}/", history_handle.began_unix_millis());
    let monitor = LeaderMonitor::start(&supervisor, &history_handle);
    let mut load =
        LoadGenerator::start_with(&workload, seed, &prefix, &nodes, &history_handle, credentials);
    let mut runner =
        LiveScenarioRunner::start(&scenario, &supervisor, command.yes, &history_handle).await?;
    set_login(&mut runner, global.login.get()?);
    if command.workloads.iter().any(|name| name == KUBERNETES) {
        add_kubernetes(&mut load, maintenance::compaction(&scenario));
    }
    let mut events = Vec::new();
    let mut watchdog = SupervisorWatchdog::new(directory, start_options);
    let interrupted = drive(global, &mut runner, &mut events, &mut watchdog, interrupt).await?;
    let healing = heal_faults(&mut runner, &mut events).await;
    if interrupted {
        return Err(Failure::new(
            Exit::Interrupted,
            match healing {
                None => "interrupted; the scenario's faults are healed",
                Some(_) => "interrupted; the scenario's faults will expire",
            },
        ));
    }
    let FinalChecks { worked, mut expectations, seen } = tokio::select! {
        it = final_checks::run_final_checks(
            &supervisor, &nodes, load, &history_handle, &monitor,
        ) => it,
        () = interrupt.signalled() => {
            return Err(verify::interrupted_failure(global, &output_files));
        }
    };
    if command.up {
        keep_evidence(&status, &output_files, &mut expectations)?;
    }
    let recording = history_handle.finish().map_err(Failure::failed)?;
    let whole = final_checks::check_history_complete(&recording);
    let unfired = check_fired(&runner).await;
    let record = TrialRecording {
        seed,
        faults: vec![format!("scenario {}", scenario.name)],
        about: ClusterDescription::of(&status),
        began_unix_millis: history_handle.began_unix_millis(),
        worked,
        lanes,
        onlookers: watchers,
        seen,
        expectations: healing.into_iter().chain(expectations).chain(whole).chain(unfired).collect(),
        recording,
        injuries: runner.injected_faults(),
        leaderships: monitor.seen(),
        casualties: monitor.disruptions(),
        workload,
    };
    let checked =
        verify::check_with_progress(record, &history_handle, CHECK_TIMEOUT, interrupt).await?;
    let result = collect_results(scenario, checked, runner, events, output_files);
    let statistics = Statistics::of(&result.record);
    let path = result.output_files.history.display().to_string();
    let html = report::html(&result.record, &result.judgement, &statistics, &path);
    output_files::write(&result.output_files.report, &html)?;
    Ok(result)
}

/// Runs the steps until the scenario is over or the cluster is gone. Returns true if interrupted.
async fn drive(
    global: &Global,
    runner: &mut LiveScenarioRunner,
    events: &mut Vec<TimedMessage>,
    watchdog: &mut SupervisorWatchdog<'_>,
    interrupt: &mut Interrupt,
) -> Result<bool, Failure> {
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    while !runner.is_over() && watchdog.check_if_due().await {
        tokio::select! {
            _ = tick.tick() => {}
            () = interrupt.signalled() => return Ok(true),
        }
        for event in runner.poll().await {
            render::print_event(global, &event)?;
            events.push(event);
        }
    }
    Ok(false)
}

/// Ends active faults and starts stopped nodes. Returns an expectation only if this fails.
async fn heal_faults(
    runner: &mut LiveScenarioRunner,
    events: &mut Vec<TimedMessage>,
) -> Option<TrialCheck> {
    let now = runner.elapsed();
    match runner.end().await {
        Ok(refused) => {
            events.extend(refused.into_iter().map(|why| (now, why)));
            None
        }
        Err(error) => Some(TrialCheck::new("healing", Err(Unmet::from(error)))),
    }
}

fn collect_results(
    scenario: Arc<Scenario>,
    (record, judgement, checked_in): (TrialRecording, TrialResult, Duration),
    runner: LiveScenarioRunner,
    events: Vec<TimedMessage>,
    output_files: OutputFiles,
) -> ScenarioRunResult {
    let (mut timeline, never_began) = runner.timeline(record.history());
    let any = |is: fn(&SubjectVerdict) -> bool| judgement.subjects.iter().any(|it| is(&it.verdict));
    timeline.verdict = match any(|it| matches!(it, SubjectVerdict::Violated(_))) {
        true => Some(false),
        false if judgement.subjects.is_empty() => None,
        false => (!any(|it| matches!(it, SubjectVerdict::Unknown(_)))).then_some(true),
    };
    let equal = record.expectations.iter().find(|it| it.name == final_checks::EQUAL_REPLICAS);
    timeline.replicas_equal = equal.and_then(|it| match it.held {
        ExpectationResult::Yes => Some(true),
        ExpectationResult::No => Some(false),
        ExpectationResult::Unknown => None,
    });
    let findings = evaluate(&scenario, &timeline);
    ScenarioRunResult {
        scenario,
        record,
        judgement,
        checked_in,
        timeline,
        never_began,
        findings,
        events,
        output_files,
    }
}
