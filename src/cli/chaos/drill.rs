//! `kvctl chaos drill`: practice with an unannounced failure.

use std::io::{BufWriter, IsTerminal};
use std::pin::pin;
use std::time::Duration;

use serde::Serialize;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::cli::check::aside;
use crate::cli::failure::{Exit, Failure, Outcome};
use crate::cli::interrupt::Interrupt;
use crate::cli::output::{self, Format, Progress};
use crate::cli::units::{self, short_duration};
use crate::cli::verify;
use crate::cli::verify::keeper::Keeper;
use crate::cli::verify::places::{self, Files, Places};
use crate::cli::{Global, reach};
use crate::scenario::Held;
use crate::supervisor::launch::Start;
use crate::trial::drill::exercise::{EXERCISES, Exercise, exercise};
use crate::trial::drill::{Drill, Plan, Score, call_off, may_begin};
use crate::trial::statistics::Gap;
use crate::trial::{Record, Statistics, Verdict, report};
use crate::types::Random;
use crate::verify::judge::{Judged, Limits};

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
    #[arg(long, value_name = "NAME", value_parser = names())]
    pub exercise: Option<String>,
    /// Seed that selects the failure and its time [default: a new one each time]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub files: Files,
    /// Proceed even on a protected cluster
    #[arg(long)]
    pub yes: bool,
}

fn names() -> clap::builder::PossibleValuesParser {
    EXERCISES.iter().map(|exercise| exercise.name).collect::<Vec<_>>().into()
}

/// JSON output of the command.
#[derive(Serialize)]
struct Printed<'a> {
    #[serde(flatten)]
    score: &'a Score,
    seed: u64,
    #[serde(flatten)]
    cost: Cost,
    history: String,
    report: String,
}

/// Effects of the failure on clients.
#[derive(Serialize)]
struct Cost {
    acknowledged_writes: u64,
    refused_writes: u64,
    unknown_writes: u64,
    longest_gap: Gap,
    verdict: Verdict,
    /// Number of keys with contradictory histories: an acknowledged write is gone, or worse.
    violated_keys: usize,
}

pub async fn run(global: &Global, command: DrillCommand) -> Outcome {
    let seed = command.seed.unwrap_or_else(|| rand::random::<u32>().into());
    let directory = reach::directory(global)?;
    // Start a supervisor if none runs, and check that the cluster is healthy.
    may_begin(&crate::cli::cluster::supervisor(global).await?).await?;
    let places = Places::choose(&command.files, &places::of_cluster(&directory), seed)?;
    let supervisor = directory.supervisor_address();
    let history = BufWriter::with_capacity(256 << 10, places.claim()?);
    let plan = Plan {
        exercise: chosen(&command, seed),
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
    let mut keeper = Keeper::new(&directory, Start::default());
    // Keep the text constant, so that it does not reveal when the failure begins.
    let progress = Progress::spinner("the drill is running");
    let mut drill = {
        let mut beginning = pin!(Drill::begin(plan));
        loop {
            tokio::select! {
                begun = &mut beginning => break begun?,
                // `Drill::begin` itself detects that the cluster is gone.
                _ = keeper.keep() => {}
                () = interrupt.signalled() => {
                    // The fault may have just begun.
                    call_off(&supervisor).await?;
                    return Err(Failure::new(Exit::Interrupted, "the drill was interrupted"));
                }
            }
        }
    };
    let mended = look_on(&mut drill, &mut keeper, &mut interrupt).await?;
    drop(progress);
    let (score, trial, injury) = drill.end(mended).await;
    let mut record = {
        let _progress =
            Progress::spinner("the drill is over; reading every key through every node");
        tokio::select! {
            record = trial.finish() => record?,
            () = interrupt.signalled() => return Err(verify::left(global, &places)),
        }
    };
    record.injuries.push(injury);
    let path = places.history.display().to_string();
    let (record, cost, html) = aside(move || {
        let (cost, html) = cost(&record, &path);
        (record, cost, html)
    })
    .await?;
    places::write(&places.report, &html)?;
    let code = match cost.verdict {
        Verdict::Valid if mended => 0,
        Verdict::Unknown if mended => Exit::Undecided as u8,
        _ => Exit::Violated as u8,
    };
    match global.output {
        Format::Json => output::json(&Printed {
            score: &score,
            seed,
            cost,
            history: places.history.display().to_string(),
            report: places.report.display().to_string(),
        })?,
        Format::Name => output::line(score.exercise)?,
        Format::Table => {
            tell(&score, &cost, &record)?;
            output::line(format!("\nhistory: {}", places.history.display()))?;
            output::line(format!("report: {}", places.report.display()))?;
        }
    }
    Ok(code)
}

fn chosen(command: &DrillCommand, seed: u64) -> &'static Exercise {
    let named = command.exercise.as_deref().and_then(exercise);
    let drawn = Random::from_seed(seed).below(EXERCISES.len() as u64) as usize;
    named.unwrap_or(&EXERCISES[drawn])
}

/// Waits for the repair. Returns false if the time is over, the cluster is gone or the user
/// interrupts.
async fn look_on(
    drill: &mut Drill,
    keeper: &mut Keeper<'_>,
    interrupt: &mut Interrupt,
) -> Result<bool, Failure> {
    // Read Enter only from a terminal: the end of a closed input does not mean that the user
    // noticed.
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let mut listens = std::io::stdin().is_terminal();
    loop {
        tokio::select! {
            mended = drill.watch() => return Ok(mended),
            there = keeper.keep() => if !there { return Ok(false) },
            line = lines.next_line(), if listens => {
                listens = matches!(line, Ok(Some(_)));
                drill.notice();
            }
            () = interrupt.signalled() => return Ok(false),
        }
    }
}

/// Measures the effects on clients. Takes a while, so it must not run on an event loop.
fn cost(record: &Record, history: &str) -> (Cost, String) {
    /// Maximum search steps for each key, as in `kvctl check`.
    const MAX_STEPS: u64 = 10_000_000;
    let judgement = record.judge(Limits { steps: MAX_STEPS, go_on: &mut |_| true });
    let statistics = Statistics::of(record);
    let writes = || statistics.operations.iter().filter(|count| count.f != "read");
    let violated = judgement.subjects.iter();
    let violated = violated.filter(|it| matches!(it.verdict, Judged::Violated(_)));
    let cost = Cost {
        acknowledged_writes: writes().map(|count| count.ok).sum(),
        refused_writes: writes().map(|count| count.fail).sum(),
        unknown_writes: writes().map(|count| count.info).sum(),
        longest_gap: statistics.longest_gap,
        verdict: judgement.verdict,
        violated_keys: violated.count(),
    };
    (cost, report::html(record, &judgement, &statistics, history))
}

fn tell(score: &Score, cost: &Cost, record: &Record) -> Result<(), Failure> {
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
        (Verdict::Valid, _) => "no acknowledged writes".to_owned(),
        (_, 0) => record
            .expectations
            .iter()
            .find(|it| it.held == Held::No)
            .map_or("could not be checked".to_owned(), |it| format!("{}: {}", it.name, it.detail)),
        (_, keys) => format!("{keys} keys contradict the responses that clients received"),
    };
    rows.push(("lost", lost));
    let needless: Vec<_> =
        score.deeds.iter().filter(|deed| !deed.helped).map(|deed| deed.what.as_str()).collect();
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
