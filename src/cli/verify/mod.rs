//! `kvctl verify`: runs clients and faults, and checks the results.
//!
//! [`trial`](crate::trial) and [`verify`](crate::verify) do the work. This module selects the
//! files, decides when the run ends and prints the results.

pub mod keeper;
pub mod places;
pub mod tell;

use std::collections::BTreeMap;
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use self::keeper::Keeper;
use self::places::{Files, Places};
use super::check::{Checked, aside, tell as checked};
use super::failure::{Exit, Failure, Outcome};
use super::interrupt::Interrupt;
use super::output::{self, Progress};
use super::units;
use super::{Global, cluster, reach};
use crate::control::Judged;
use crate::scenario::Held;
use crate::supervisor::launch::{self, Start, Until};
use crate::trial::nemesis::table::{self, Row};
use crate::trial::{
    Judgement, Kind, Reads, Record, Setup, Statistics, Trial, TrialError, Verdict, Workload, report,
};
use crate::verify::judge::{self, Limits};

/// Inject random faults while clients use the cluster, and verify its guarantees
///
/// Concurrent clients read, write, swap and append through every node with the native protocol.
/// They use transactions, leases and locks through etcd's API, and watches observe all of that.
/// Each client records its requests and their responses. Meanwhile, faults derived from the seed
/// begin and end. Each fault ends by itself, even if this command is killed.
///
/// At the end, the cluster must recover, leases must expire, and every watch must have reached the
/// last revision. The command then reads every key through every node, compares the replicas and
/// checks the history: is there an order that explains every response? Ctrl-C heals all faults and
/// checks the history so far; a second Ctrl-C exits. The keys verify/… are kept.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl verify
  kvctl verify --duration 5m --seed 7 --report report.html --history history.jsonl
  kvctl verify --faults partition,kill,disk --workloads cas --clients 20
  kvctl verify --faults none --rate 5000 -o json
  kvctl verify --duration 10s --reads stale     stale reads are not linearizable: see the violation

Workloads: register (reads, writes), cas (compare-and-swap) and multi-key (appends, deletes) use the
native protocol. txn (transactions on several keys), lease (keys attached to leases that are kept
alive, revoked or left to expire), lock (locks built from leases and transactions; some holders
crash) and lock-service (the same with etcd's lock service, where clients wait for their turn) use
etcd's API. watch observes the other workloads with two watches on each node. all selects every
workload.

Faults: partition, isolate, one-way, rings, bridge, cut, stall, delay, loss, dup, reorder, rate,
pause, kill, terminate, crash-loop, slow-cpu, memory, clock, disk, corrupt (see kvctl chaos --help),
power-cut (all nodes are killed and lose unsynced writes); all, none.

Without --history and --report, both files are written to the cluster's directory (verify/…), where
the files of the last five runs are kept. `kvctl check HISTORY` checks a history again.

Exit codes: 0 valid; 4 a contradiction, or a failed expectation (no recovery, a lease that survives
without keep-alives, a watch that does not reach the last revision, an unanswered final read,
replicas that differ, two leaders in one term); 5 unknown (out of time or steps, or the cluster is
gone).

JSON fields: schema_version, verdict (valid, violation, unknown), interrupted, seed, workload:
clients, kinds, rate, keys, operations_per_key, timeout_millis, reads, read_percent;
allowed_faults, cluster:
name, nodes, transport, durability, build; build (of kvctl), began_unix_millis, seconds,
operations: f, ok, fail, mismatch, info; final_reads, ops_per_second, latency_seconds: p50 p99 max;
longest_gap (without an acknowledged write): seconds, began_seconds; watches (null without any):
watches, events, interruptions, compactions, longest_silence_seconds; faults: kind, injected,
refused, silence_seconds, recovery_seconds: median max; leaders: leaderships, first_term, last_term,
leaderless_seconds, nodes: node, seconds; casualties: leader_changes, node_starts,
snapshots_installed (a lower bound: an install right before a crash may be missed),
snapshots_installed_under_watches (on a node with an open watch); expectations: name,
held (yes, no, unknown), detail; check: as in kvctl check; history: path, lines, xxh3; report,
check_again")]
pub struct Verify {
    /// Time for which clients and faults are active
    #[arg(long, default_value = "60s", value_name = "TIME",
          value_parser = units::parse_positive_duration)]
    pub duration: Duration,
    /// Kinds of faults to inject
    #[arg(long, default_value = "all", value_delimiter = ',', value_name = "KIND,…")]
    pub faults: Vec<String>,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 10, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub clients: u32,
    /// Kinds of workloads to run
    #[arg(long, default_value = "all", value_delimiter = ',', value_name = "KIND,…")]
    pub workloads: Vec<String>,
    /// Maximum number of operations per second, for all clients together
    #[arg(long, default_value_t = 500, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub rate: u32,
    /// Consistency of the clients' reads
    #[arg(long, value_enum, default_value_t = Freshness::Linearizable)]
    pub reads: Freshness,
    /// Seed for faults and operations [default: a new one each time, which is printed]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub files: Files,
    /// File for the verdict as JUnit XML
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
    /// Time limit for checking; keys that are not checked by then are unknown
    #[arg(long, default_value = "5m", value_name = "TIME",
          value_parser = units::parse_positive_duration)]
    pub check_timeout: Duration,
    /// Proceed even on a protected cluster: from time to time, faults take away its majority
    #[arg(long)]
    pub yes: bool,
}

/// Consistency of the clients' reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Freshness {
    Linearizable,
    /// Local state of a replica, possibly outdated; causes violations on purpose
    Stale,
}

/// Time allowed for the cluster to become ready before the trial.
const PATIENCE: Duration = Duration::from_secs(10);
/// Maximum search steps for each key, as in `kvctl check`.
const MAX_STEPS: u64 = 10_000_000;

impl Verify {
    fn workload(&self) -> Result<Workload, Failure> {
        let workload = Workload {
            clients: self.clients,
            kinds: self.kinds()?,
            rate: self.rate,
            reads: match self.reads {
                Freshness::Linearizable => Reads::Linearizable,
                Freshness::Stale => Reads::Stale,
            },
            ..Workload::default()
        };
        workload.validate().map_err(Failure::usage)?;
        Ok(workload)
    }

    fn kinds(&self) -> Result<Vec<Kind>, Failure> {
        match self.workloads.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["all"] => Ok(Kind::ALL.to_vec()),
            ref names => names
                .iter()
                .map(|name| name.parse())
                .collect::<Result<_, _>>()
                .map_err(Failure::usage),
        }
    }

    fn rows(&self) -> Result<Vec<&'static Row>, Failure> {
        match self.faults.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["all"] => Ok(table::TABLE.iter().collect()),
            ["none"] => Ok(Vec::new()),
            ref names => names.iter().map(|name| row(name)).collect(),
        }
    }
}

fn row(name: &str) -> Result<&'static Row, Failure> {
    table::row(name).ok_or_else(|| {
        let known: Vec<_> = table::TABLE.iter().map(|row| row.name).collect();
        let known = known.join(", ");
        Failure::usage(format!("`{name}` is not a kind of fault; choose from {known}; all, none"))
    })
}

pub async fn run(global: &Global, command: Verify) -> Outcome {
    let (rows, workload) = (command.rows()?, command.workload()?);
    let directory = reach::directory(global)?;
    let supervisor = cluster::supervisor(global).await?;
    launch::wait(&supervisor, Until::Ready, PATIENCE, |_| {}).await.map_err(Failure::from)?;
    let seed = command.seed.unwrap_or_else(|| rand::random::<u32>().into());
    let places = Places::choose(&command.files, &places::of_cluster(&directory), seed)?;
    output::note(format!("seed {seed}, history in {}", places.history.display()));
    let mut interrupt = Interrupt::new()?;
    let history = BufWriter::with_capacity(256 << 10, places.claim()?);
    command.junit.iter().try_for_each(|path| places::create(path).map(drop))?;
    let setup = Setup {
        seed,
        workload,
        faults: rows,
        supervisor: directory.supervisor_address(),
        yes: command.yes,
        history: Some(Box::new(history) as Box<dyn Write>),
    };
    let mut trial = Trial::start(setup).await?;
    let mut keeper = Keeper::new(&directory, Start::default());
    let interrupted = watch(&mut trial, command.duration, &mut keeper, &mut interrupt).await;
    let record = finish(global, trial, &mut interrupt, &places).await?;
    let (record, judgement, took) = judge(record, command.check_timeout, &mut interrupt).await?;
    let statistics = Statistics::of(&record);
    let path = places.history.display().to_string();
    places::write(&places.report, &report::html(&record, &judgement, &statistics, &path))?;
    let checked =
        Checked { history: record.history(), subjects: &judgement.subjects, elapsed: took };
    if let Some(path) = &command.junit {
        checked::write_junit(&tell::junit(&checked, &record, &statistics), path)?;
    }
    let told = tell::Told {
        record: &record,
        verdict: judgement.verdict,
        statistics: &statistics,
        checked,
        places: &places,
        interrupted,
    };
    told.print(global)?;
    // Add the verdict to the cluster's history and metrics. A cluster that is gone has neither.
    if let Ok(supervisor) = cluster::supervisor(global).await
        && let Err(error) = supervisor.judged(&judged(&record, &judgement)).await
    {
        output::warn(format!("cannot add the verdict to the cluster's history: {error}"));
    }
    Ok(match judgement.verdict {
        Verdict::Valid => 0,
        Verdict::Violation => Exit::Violated as u8,
        Verdict::Unknown => Exit::Undecided as u8,
    })
}

/// Converts the verdict into the form that the supervisor expects.
fn judged(record: &Record, judgement: &Judgement) -> Judged {
    let mut violations = BTreeMap::<String, u64>::new();
    for subject in &judgement.subjects {
        if let judge::Judged::Violated(violation) = &subject.verdict {
            *violations.entry(violation.property.name().to_owned()).or_default() += 1;
        }
    }
    let broken = record.expectations.iter().filter(|it| it.held == Held::No).count() as u64;
    if broken > 0 {
        violations.insert("expectation".to_owned(), broken);
    }
    Judged {
        verdict: judgement.verdict.name().to_owned(),
        seed: record.seed,
        operations: record.history().operations.len() as u64,
        violations,
    }
}

/// Waits until the time is over or the cluster is gone. Returns true if interrupted.
async fn watch(
    trial: &mut Trial,
    duration: Duration,
    keeper: &mut Keeper<'_>,
    interrupt: &mut Interrupt,
) -> bool {
    let progress = Progress::spinner("");
    let mut tick = tokio::time::interval(Duration::from_millis(100));
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            () = interrupt.signalled() => return true,
        }
        let elapsed = trial.elapsed();
        if elapsed >= duration || trial.trouble().is_some() || !keeper.look().await {
            return false;
        }
        progress.message(tell::progress(trial, elapsed, duration));
    }
}

/// Heals all faults first. Only then may the user leave.
async fn finish(
    global: &Global,
    mut trial: Trial,
    interrupt: &mut Interrupt,
    places: &Places,
) -> Result<Record, Failure> {
    let _progress =
        Progress::spinner("healing the faults and reading every key through every node");
    // A fault that cannot be healed ends by itself. The record will report it.
    let _ = trial.heal().await;
    tokio::select! {
        record = trial.finish() => Ok(record?),
        () = interrupt.signalled() => Err(left(global, places)),
    }
}

/// Checks the history in its own thread.
pub async fn judge(
    record: Record,
    timeout: Duration,
    interrupt: &mut Interrupt,
) -> Result<(Record, Judgement, Duration), Failure> {
    let began = Instant::now();
    let done = Arc::new(AtomicUsize::new(0));
    let progress = Progress::count("checking keys", record.history().keys.len() as u64);
    let stop = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let (is_done, is_stopped) = (Arc::clone(&done), Arc::clone(&stop));
    let work = aside(move || {
        let mut go_on = |keys| {
            is_done.store(keys, Ordering::Relaxed);
            began.elapsed() < timeout && !is_stopped.load(Ordering::Relaxed)
        };
        let judgement = record.judge(Limits { steps: MAX_STEPS, go_on: &mut go_on });
        (record, judgement, began.elapsed())
    });
    tokio::pin!(work);
    let mut tick = tokio::time::interval(Duration::from_millis(100));
    loop {
        tokio::select! {
            judged = &mut work => return judged,
            _ = tick.tick() => progress.position(done.load(Ordering::Relaxed) as u64),
            // Keys that are not checked by now remain unknown.
            () = interrupt.signalled() => stop.store(true, Ordering::Relaxed),
        }
    }
}

/// Creates the failure for a user who leaves before the end.
pub fn left(global: &Global, places: &Places) -> Failure {
    let status = format!("kvctl{} chaos status", global.flag());
    let what =
        format!("interrupted; no more faults will begin ({status}), and nothing was checked");
    Failure::new(Exit::Interrupted, what)
        .next(format!("check the recorded history: kvctl check {}", places.history.display()))
}

impl From<TrialError> for Failure {
    fn from(error: TrialError) -> Failure {
        match error {
            TrialError::Control(error) => error.into(),
            TrialError::Invalid(why) => Failure::usage(why),
            TrialError::NotNow(_) | TrialError::Recording(_) => Failure::failed(error.to_string()),
        }
    }
}
