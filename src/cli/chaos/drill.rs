//! `kvctl chaos drill`: practice with an unannounced failure.

use std::io::{BufWriter, IsTerminal};
use std::pin::pin;
use std::time::Duration;

use serde::Serialize;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::check::run_blocking;
use crate::failure::{CommandResult, Exit, Failure};
use crate::interrupt::Interrupt;
use crate::output::{self, Format, Progress};
use crate::units::{self, short_duration};
use crate::verify;
use crate::verify::output_files::{self, OutputFileArgs, OutputFiles};
use crate::verify::supervisor_watchdog::SupervisorWatchdog;
use crate::{Global, connection};
use kvraft_chaos::NodeSelector;
use kvraft_checker::judge::{Limits, SubjectVerdict};
use kvraft_scenario::ExpectationResult;
use kvraft_supervisor::engine::{Engine, Unsupported};
use kvraft_supervisor::launch::StartOptions;
use kvraft_trial::drill::exercise::{EXERCISES, Exercise, exercise};
use kvraft_trial::drill::{Drill, DrillOptions, Score, cancel, check_preconditions};
use kvraft_trial::statistics::Gap;
use kvraft_trial::{Statistics, TrialRecording, TrialVerdict, report};
use kvraft_types::Random;

/// Practise repairing an unknown failure, and see how well it went
///
/// Clients start to work, and within --within something fails. No status reveals the cause. Repair
/// it from another terminal with the ordinary commands for the cluster; `kvctl chaos heal` repairs
/// what lies outside the cluster (the network, a disk). Press Enter here as soon as you notice the
/// failure.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos drill
  kvctl chaos drill --within 5m --patience 30m     while you do something else
  kvctl chaos drill --exercise lost-majority       a known failure, to learn the commands

Exit codes: 0 repaired without data loss; 4 not repaired in time, or acknowledged writes were lost;
5 the history could not be checked.

JSON fields: schema_version, exercise, what, fault, lesson, noticed_seconds, mended_seconds (null:
not in time), deeds: time_millis, node, what, helped; needless, seed, acknowledged_writes,
refused_writes, unknown_writes, longest_gap: seconds, began_seconds; verdict (valid, violation,
unknown), violated_keys, history, report")]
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
    /// Proceed even on a protected cluster
    #[arg(long)]
    pub yes: bool,
}

fn exercise_names() -> clap::builder::PossibleValuesParser {
    EXERCISES.iter().map(|exercise| exercise.name).collect::<Vec<_>>().into()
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

/// Effects of the failure on clients.
#[derive(Serialize)]
struct ClientImpact {
    acknowledged_writes: u64,
    refused_writes: u64,
    unknown_writes: u64,
    longest_gap: Gap,
    verdict: TrialVerdict,
    /// Number of keys with contradictory histories: an acknowledged write is gone, or worse.
    violated_keys: usize,
}

pub async fn run(global: &Global, command: DrillCommand) -> CommandResult {
    let seed = command.seed.unwrap_or_else(|| rand::random::<u32>().into());
    let directory = connection::directory(global)?;
    let exercise = choose_exercise(&command, seed, connection::engine(global))
        .map_err(|refusal| Failure::usage(refusal.to_string()))?;
    // Start a supervisor if none runs, and check that the cluster is healthy.
    check_preconditions(&crate::cluster::supervisor(global).await?).await?;
    let output_files =
        OutputFiles::choose(&command.files, &output_files::runs_directory(&directory), seed)?;
    let supervisor = directory.supervisor_address();
    let history = BufWriter::with_capacity(256 << 10, output_files.create_files()?);
    let plan = DrillOptions {
        exercise,
        seed,
        within: command.within,
        patience: command.patience,
        supervisor: supervisor.clone(),
        yes: command.yes,
        history: Some(Box::new(history)),
    };
    let mut interrupt = Interrupt::new()?;
    output::note(format!(
        "drill: something will fail within {}; find the cause and repair it from another terminal \
         within {}{}",
        short_duration(command.within),
        short_duration(command.patience),
        if std::io::stdin().is_terminal() { "; press Enter as soon as you notice" } else { "" }
    ));
    let mut watchdog = SupervisorWatchdog::new(&directory, StartOptions::default());
    // Keep the text constant, so that it does not reveal when the failure begins.
    let progress = Progress::spinner("the drill is running");
    let mut drill = {
        let mut beginning = pin!(Drill::begin_as(plan, global.login.get()?));
        loop {
            tokio::select! {
                begun = &mut beginning => break begun?,
                // `Drill::begin` itself detects that the cluster is gone.
                _ = watchdog.next_check() => {}
                () = interrupt.signalled() => {
                    // The fault may have just begun.
                    cancel(&supervisor).await?;
                    return Err(Failure::new(Exit::Interrupted, "the drill was interrupted"));
                }
            }
        }
    };
    let repaired = wait_for_repair(&mut drill, &mut watchdog, &mut interrupt).await?;
    drop(progress);
    let (score, trial, injected_fault) = drill.end(repaired).await;
    let mut record = {
        let _progress =
            Progress::spinner("the drill is over; reading every key through every node");
        tokio::select! {
            record = trial.finish() => record?,
            () = interrupt.signalled() => {
                return Err(verify::interrupted_failure(global, &output_files));
            }
        }
    };
    record.injuries.push(injected_fault);
    let path = output_files.history.display().to_string();
    let (record, cost, html) = run_blocking(move || {
        let (cost, html) = measure_impact(&record, &path);
        (record, cost, html)
    })
    .await?;
    output_files::write(&output_files.report, &html)?;
    let code = match cost.verdict {
        TrialVerdict::Valid if repaired => 0,
        TrialVerdict::Unknown if repaired => Exit::Undecided as u8,
        _ => Exit::Violated as u8,
    };
    match global.output {
        Format::Json => output::json(&DrillJson {
            score: &score,
            seed,
            cost,
            history: output_files.history.display().to_string(),
            report: output_files.report.display().to_string(),
        })?,
        Format::Name => output::line(score.exercise)?,
        Format::Table => {
            print_score(&score, &cost, &record)?;
            output::line(format!("\nhistory: {}", output_files.history.display()))?;
            output::line(format!("report: {}", output_files.report.display()))?;
        }
    }
    Ok(code)
}

fn choose_exercise(
    command: &DrillCommand,
    seed: u64,
    engine: &'static dyn Engine,
) -> Result<&'static Exercise, Unsupported> {
    let check = |it: &Exercise| engine.check_fault(&(it.wish)(NodeSelector::Followers));
    let possible: Vec<_> = EXERCISES.iter().filter(|it| check(it).is_ok()).collect();
    let drawn = possible[Random::from_seed(seed).below(possible.len() as u64) as usize];
    let chosen = command.exercise.as_deref().and_then(exercise).unwrap_or(drawn);
    check(chosen).map(|()| chosen)
}

/// Waits for the repair. Returns false if the time is over, the cluster is gone or the user
/// interrupts.
async fn wait_for_repair(
    drill: &mut Drill,
    watchdog: &mut SupervisorWatchdog<'_>,
    interrupt: &mut Interrupt,
) -> Result<bool, Failure> {
    // Read Enter only from a terminal: the end of a closed input does not mean that the user
    // noticed.
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let mut listens = std::io::stdin().is_terminal();
    loop {
        tokio::select! {
            repaired = drill.watch() => return Ok(repaired),
            cluster_exists = watchdog.next_check() => if !cluster_exists { return Ok(false) },
            line = lines.next_line(), if listens => {
                listens = matches!(line, Ok(Some(_)));
                drill.notice();
            }
            () = interrupt.signalled() => return Ok(false),
        }
    }
}

/// Measures the effects on clients. Takes a while, so it must not run on an event loop.
fn measure_impact(record: &TrialRecording, history: &str) -> (ClientImpact, String) {
    /// Maximum search steps for each key, as in `kvctl check`.
    const MAX_STEPS: u64 = kvraft_checker::DEFAULT_MAX_STEPS;
    let judgement = record.judge(Limits { steps: MAX_STEPS, go_on: &mut |_| true });
    let statistics = Statistics::of(record);
    let writes = || statistics.operations.iter().filter(|count| count.f != "read");
    let violated = judgement.subjects.iter();
    let violated = violated.filter(|it| matches!(it.verdict, SubjectVerdict::Violated(_)));
    let cost = ClientImpact {
        acknowledged_writes: writes().map(|count| count.ok).sum(),
        refused_writes: writes().map(|count| count.fail).sum(),
        unknown_writes: writes().map(|count| count.info).sum(),
        longest_gap: statistics.longest_gap,
        verdict: judgement.verdict,
        violated_keys: violated.count(),
    };
    (cost, report::html(record, &judgement, &statistics, history))
}

fn print_score(score: &Score, cost: &ClientImpact, record: &TrialRecording) -> Result<(), Failure> {
    let time = |seconds: f64| short_duration(Duration::from_secs_f64(seconds));
    let or = |seconds: Option<f64>, none: &str| seconds.map_or(none.to_owned(), time);
    let mut rows = vec![
        ("what happened", format!("{} ({})", score.what, score.fault)),
        ("noticed after", or(score.noticed_seconds, "no action was taken")),
        ("repaired after", or(score.mended_seconds, "not in time")),
        (
            "writes",
            format!(
                "{} acknowledged, {} refused, {} in doubt; longest silence {}",
                cost.acknowledged_writes,
                cost.refused_writes,
                cost.unknown_writes,
                time(cost.longest_gap.seconds)
            ),
        ),
    ];
    let lost = match (cost.verdict, cost.violated_keys) {
        (TrialVerdict::Valid, _) => "no acknowledged writes".to_owned(),
        (_, 0) => record
            .expectations
            .iter()
            .find(|it| it.held == ExpectationResult::No)
            .map_or("could not be checked".to_owned(), |it| format!("{}: {}", it.name, it.detail)),
        (_, keys) => format!("{keys} keys contradict the responses that clients received"),
    };
    rows.push(("lost", lost));
    let needless: Vec<_> = score
        .deeds
        .iter()
        .filter(|action| !action.helped)
        .map(|action| action.what.as_str())
        .collect();
    rows.push((
        "needless",
        match needless.is_empty() {
            true => "nothing".to_owned(),
            false => format!("{}: {}", needless.len(), needless.join("; ")),
        },
    ));
    rows.push(("remedy", score.lesson.to_owned()));
    let wide = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    rows.iter().try_for_each(|(name, words)| output::line(format!("{name:wide$}  {words}")))
}
