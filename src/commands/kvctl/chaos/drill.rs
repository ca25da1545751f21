//! `kvctl chaos drill`: practice with an unannounced failure.

use std::io::IsTerminal;
use std::time::Duration;

use serde::Serialize;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::experiment::impact::{ClientImpact, other_violations};
use crate::experiment::no_room;
use crate::experiment::{Terminal, Wording};
use kvraft_chaos::NodeSelector;
use kvraft_cli::Global;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::common::output_files::{self, OutputFileArgs, OutputFiles};
use kvraft_cli::common::units::{self, short_duration};
use kvraft_cli::failure::{CommandResult, Failure};
use kvraft_cli::output::{self, Format};
use kvraft_config::ClusterDirectory;
use kvraft_supervisor::consent::Consent;
use kvraft_supervisor::engine::{Engine, Feature, Unsupported};
use kvraft_supervisor::launch::StartOptions;
use kvraft_trial::drill::disaster::{DISASTERS, Disaster, DisasterDrill, DisasterOptions};
use kvraft_trial::drill::exercise::{EXERCISES, Exercise, exercise};
use kvraft_trial::drill::{
    self, Drill, DrillOptions, Notice, Score, ScoredDrill, check_preconditions,
};
use kvraft_trial::experiment::Experiment;
use kvraft_trial::experiment::cluster::RunningCluster;
use kvraft_trial::experiment::watchdog::SupervisorWatchdog;
use kvraft_trial::{Trial, TrialOptions, TrialRecording};
use kvraft_types::Random;

/// Practise repairing an unknown failure, and see how well it went
///
/// Clients start to work, and within --within something fails. No status reveals the cause. Repair
/// it from another terminal with the ordinary commands for the cluster; `kvctl chaos heal` repairs
/// what lies outside the cluster (the network, a disk). Press Enter here as soon as you notice the
/// failure.
///
/// A cluster of etcd also has the exercises full-quota, lost-disk and lost-quorum, which are never
/// drawn at random. They score only the result, so you can repair them with etcd's own tools.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos drill
  kvctl chaos drill --within 5m --patience 30m     while you do something else
  kvctl chaos drill --exercise lost-majority       a known failure, to learn the commands
  kvctl chaos drill --exercise lost-disk --yes     on etcd: kvctl help runbook etcd-disasters

Exit codes: 0 repaired without data loss; 4 not repaired in time, or acknowledged writes were lost;
5 the history could not be checked.")]
pub struct DrillCommand {
    /// Time within which the failure begins
    #[arg(long, default_value = "30s", value_name = "TIME",
          value_parser = units::parse_positive_duration)]
    pub within: Duration,
    /// Time allowed for the repair
    #[arg(long, default_value = "10m", value_name = "TIME",
          value_parser = units::parse_positive_duration)]
    pub patience: Duration,
    /// Failure to practise [default: any]
    #[arg(long, value_name = "NAME", value_parser = exercise_names())]
    pub exercise: Option<String>,
    /// Seed that selects the failure and its time [default: a new one each time]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub files: OutputFileArgs,
    /// Proceed even with a disaster of etcd, or on a protected cluster
    #[arg(long)]
    pub yes: bool,
}

fn exercise_names() -> clap::builder::PossibleValuesParser {
    let disasters = DISASTERS.iter().map(|disaster| disaster.name);
    EXERCISES.iter().map(|exercise| exercise.name).chain(disasters).collect::<Vec<_>>().into()
}

/// JSON output of the command.
#[derive(Serialize)]
struct DrillJson<'a> {
    #[serde(flatten)]
    score: &'a Score,
    seed: u64,
    #[serde(flatten)]
    cost: ClientImpact,
    history: String,
    report: String,
}

/// Failure that a drill injects.
#[derive(Clone, Copy)]
enum Subject {
    Fault(&'static Exercise),
    Disaster(&'static Disaster),
}

/// Drill whose clients have started.
struct Session<'a> {
    global: &'a Global,
    seed: u64,
    subject: Subject,
    trial: Trial,
    output_files: OutputFiles,
    interrupt: Interrupt,
}

pub fn job(command: DrillCommand) -> Job {
    Job::new(Needs::LocalCluster, command, run).destructive(true)
}

async fn run(global: &Global, command: DrillCommand) -> CommandResult {
    let seed = command.seed.unwrap_or_else(|| rand::random::<u32>().into());
    let directory = global.cluster().directory()?;
    let subject = choose_subject(&command, seed, global.cluster().engine())
        .map_err(|refusal| Failure::usage(refusal.to_string()))?;
    // Start a supervisor if none runs, and check that the cluster is healthy.
    check_preconditions(&global.cluster().supervisor().await?).await?;
    let supervisor = directory.supervisor_address();
    let cluster = RunningCluster::connect(&supervisor, global.login.get()?).await?;
    if let Subject::Disaster(disaster) = subject {
        disaster.check(&cluster, Consent::of(&directory, command.yes))?;
    }
    let session = start_clients(global, &command, &directory, &cluster, subject, seed).await?;
    let DrillCommand { within, patience: timeout, yes, .. } = command;
    let clock = session.trial.history_handle();
    match subject {
        Subject::Fault(exercise) => {
            let options = DrillOptions { exercise, seed, within, timeout, supervisor, yes };
            let drill = Drill::start(&cluster, options, clock).await?;
            let start_options = StartOptions::default();
            let watchdog = SupervisorWatchdog { directory: &directory, start_options };
            conduct(session, drill, Some(watchdog)).await
        }
        Subject::Disaster(disaster) => {
            let options = DisasterOptions { disaster, seed, within, timeout, directory };
            let drill = DisasterDrill::new(options, cluster, clock);
            // The repair may take the cluster down.
            conduct(session, drill, None).await
        }
    }
}

async fn start_clients<'a>(
    global: &'a Global,
    command: &DrillCommand,
    directory: &ClusterDirectory,
    cluster: &RunningCluster,
    subject: Subject,
    seed: u64,
) -> Result<Session<'a>, Failure> {
    let output_files =
        OutputFiles::choose(&command.files, &output_files::runs_directory(directory), seed)?;
    let history = output_files.create_history()?;
    let interrupt = Interrupt::new()?;
    output::note(format!(
        "drill: something will fail within {}; find the cause and repair it from another terminal \
         within {}{}",
        short_duration(command.within),
        short_duration(command.patience),
        if std::io::stdin().is_terminal() { "; press Enter as soon as you notice" } else { "" }
    ));
    let mut options = TrialOptions::new(seed, drill::workload(), Some(history));
    if let Subject::Disaster(_) = subject {
        options.joins = cluster.nodes.len() as u64;
    } else {
        options.quota = cluster.guard_quota(options.workload.rate).await.map_err(no_room)?;
    }
    let trial = Trial::start(cluster, options).await?;
    Ok(Session { global, seed, subject, trial, output_files, interrupt })
}

/// Runs a drill to its end, and prints the score.
async fn conduct(
    session: Session<'_>,
    faults: impl ScoredDrill,
    watchdog: Option<SupervisorWatchdog<'_>>,
) -> CommandResult {
    let Session { global, seed, subject, trial, output_files, mut interrupt } = session;
    // The end of a closed input does not mean that the user noticed.
    if std::io::stdin().is_terminal() {
        tokio::task::spawn_local(notice_on_enter(faults.notice()));
    }
    let wording = Wording {
        command: "kvctl chaos drill",
        // The text is constant, so that it does not reveal when the failure begins.
        running: Some(Box::new(|_| "the drill is running".to_owned())),
        ending: Some("the drill is over; reading every key through every node"),
        cancelled: Some("the drill was interrupted"),
        has_faults: true,
        ..Wording::default()
    };
    let terminal = Terminal::new(global, wording, Some(&output_files));
    let experiment = Experiment { load: trial, faults, watchdog };
    let observed = terminal.run(experiment, &mut interrupt).await?;
    let no_fault = || Failure::failed("the drill's fault never began");
    let score = observed.faults.score().ok_or_else(no_fault)?;
    observed.faults.remains().into_iter().for_each(output::warn);
    let mut judgement =
        terminal.check(observed.observations, Duration::MAX, &mut interrupt).await?;
    // The score's verdict is that on the data alone.
    let cost = ClientImpact::of(&judgement);
    judgement.add_finding(score.finding());
    terminal.write_reports(&judgement)?;
    match global.output {
        Format::Json => output::json(&DrillJson {
            score: &score,
            seed,
            cost,
            history: output_files.history.display().to_string(),
            report: output_files.report.display().to_string(),
        })?,
        Format::Name => output::verbatim(score.exercise)?,
        Format::Table => {
            print_score(&score, subject, &cost, &judgement.record)?;
            output::line(format!("\nhistory: {}", output_files.history.display()))?;
            output::line(format!("report: {}", output_files.report.display()))?;
        }
    }
    Ok(judgement.result.verdict.exit_code())
}

fn choose_subject(
    command: &DrillCommand,
    seed: u64,
    engine: &'static dyn Engine,
) -> Result<Subject, Unsupported> {
    if let Some(disaster) = DISASTERS.iter().find(|it| Some(it.name) == command.exercise.as_deref())
    {
        engine.require(Feature::DisasterDrills, &format!("the exercise {}", disaster.name))?;
        return Ok(Subject::Disaster(disaster));
    }
    let check = |it: &Exercise| engine.check_fault(&(it.spec)(NodeSelector::Followers));
    let possible: Vec<_> = EXERCISES.iter().filter(|it| check(it).is_ok()).collect();
    let drawn = possible[Random::from_seed(seed).below(possible.len() as u64) as usize];
    let chosen = command.exercise.as_deref().and_then(exercise).unwrap_or(drawn);
    check(chosen).map(|()| Subject::Fault(chosen))
}

async fn notice_on_enter(notice: Notice) {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Ok(Some(_)) = lines.next_line().await {
        notice.give();
    }
}

fn print_score(
    score: &Score,
    subject: Subject,
    cost: &ClientImpact,
    record: &TrialRecording,
) -> Result<(), Failure> {
    let time = |seconds: f64| short_duration(Duration::from_secs_f64(seconds));
    let or = |seconds: Option<f64>, none: &str| seconds.map_or(none.to_owned(), time);
    // The supervisor does not see what an operator does with etcd's tools.
    let sees_actions = matches!(subject, Subject::Fault(_));
    let unnoticed = if sees_actions { "no action was taken" } else { "Enter was not pressed" };
    let mut rows = vec![
        ("what happened", format!("{} ({})", score.what, score.fault)),
        ("noticed after", or(score.noticed_seconds, unnoticed)),
        ("repaired after", or(score.mended_seconds, "not in time")),
        ("writes", cost.describe_writes()),
        ("lost", cost.describe_loss(record)),
    ];
    rows.extend(other_violations(record).into_iter().map(|it| ("violated", it)));
    rows.extend(sees_actions.then(|| ("needless", describe_needless(score))));
    rows.push(("remedy", score.lesson.to_owned()));
    let wide = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    rows.iter().try_for_each(|(name, words)| output::line(format!("{name:wide$}  {words}")))
}

fn describe_needless(score: &Score) -> String {
    let needless = score.deeds.iter().filter(|action| !action.helped);
    let needless: Vec<_> = needless.map(|action| action.what.as_str()).collect();
    match needless.is_empty() {
        true => "nothing".to_owned(),
        false => format!("{}: {}", needless.len(), needless.join("; ")),
    }
}
