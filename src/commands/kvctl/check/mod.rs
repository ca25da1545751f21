//! `kvctl check`: checks a recorded history.
//!
//! [`verify`](kvraft_checker) does the work. This module reads the file, enforces the time limit
//! and prints the verdict. The search runs in its own thread, so that it does not block the
//! progress bar.

mod evidence;
pub mod render;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::task::spawn_blocking;
use tokio::time::timeout;

use kvraft_checker::check_history;
use kvraft_checker::evidence::why_without_evidence;
use kvraft_checker::history::{History, KeyKind, MAX_LINE, Reader};
use kvraft_checker::judge::{Limits, Subject, SubjectVerdict};
use kvraft_cli::Global;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::common::units;
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output::Progress;
use kvraft_text::TextReader;
use kvraft_trial::TrialVerdict;
use kvraft_trial::experiment::judgement::Judgement;
use kvraft_trial::known_bugs::BugMatches;
use kvraft_trial::memory_limit::MemoryLimit;
use kvraft_trial::properties::{PropertyResult, properties};

/// Check whether a recorded history is linearizable, or check the evidence against a liar
///
/// Reads the requests of clients and their responses as JSON Lines. Searches for an order of the
/// operations, each at one moment between its call and its response, that explains every response.
/// If there is none, prints the smallest contradictory part. Transactions, leases and locks are
/// checked with the keys that they touch, watches by the revisions of the events that they
/// received.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl check history.jsonl
  kvctl check - < history.jsonl
  kvctl check history.jsonl --timeout 10m --junit report.xml
  kvctl check history.jsonl -o json
  kvctl check --evidence node-3.json --keys public-keys.toml

A request and its response in a history:
  {\"process\":3,\"type\":\"invoke\",\"f\":\"write\",\"key\":\"k\",\"value\":\"a\",\"time\":12}
  {\"process\":3,\"type\":\"ok\",\"f\":\"write\",\"key\":\"k\",\"time\":19,\"rev\":7}
type: invoke, followed by ok, fail (certainly no effect) or info (unknown outcome; the process
ends). Lines must be in chronological order; time (nanoseconds), node and rev (the store's revision,
in an ok) are optional. null means absent. The value depends on f:
  read    in the ok: the value read         write   a string
  delete  none                              append  a string, added to the end
  cas     [old, new]
  txn     without a key, a list of steps: [\"check\",KEY,VALUE] first, then [\"read\",KEY],
          [\"write\",KEY,STRING], [\"append\",KEY,STRING], [\"delete\",KEY]; in the ok each read
          with its result: [\"read\",KEY,VALUE]
  lease   [\"grant\",MILLISECONDS], [\"keep-alive\"] or [\"revoke\"]; the key is its name.
          A write, cas, append or lock with \"lease\":NAME attaches its key to it
  lock    [\"acquire\",HOLDER] or [\"release\",HOLDER]; the rev of an acquire is its fencing token.
          The key is a key of the store, or the name of a service's lock, which no watch covers
  watch   {\"from\":REVISION,\"prefix\":BOOL}; in the ok {\"events\":[[REVISION,KEY,VALUE],...],
          \"upto\":REVISION}: all events that the watch received for these revisions
A cas, check, keep-alive, revoke or release whose condition does not hold is a fail with
\"error\":\"mismatch\". A lease is granted once.
kvctl verify adds lines with \"process\":\"store\": whole requests and responses, which are compared
with a model of the store. The story of a violation names their lines.
Jepsen's histories of registers are accepted too, as EDN or JSON in any layout, with numeric values,
operations without keys, and nemesis lines. The whole format: cargo doc, kvraft::verify::history.

Exit codes: 0 valid, 4 violation, 5 unknown (out of time or steps, no operation that succeeded, or
no write that took effect), 2 the history is malformed, of another model, or too large (over 10
million operations, or a fifth of the available memory).

With --evidence, the exit code is 0 if the evidence convicts a node, 4 if it does not hold, 5
without the public keys, and 2 if a file is malformed.")]
pub struct Check {
    /// History to check; `-` reads standard input
    #[arg(value_name = "HISTORY")]
    pub file: PathBuf,
    /// The file is not a history, but evidence that a node has lied: check its signatures
    #[arg(long, conflicts_with = "junit")]
    pub evidence: bool,
    /// Public keys for --evidence [default: those of the cluster on this machine that the evidence
    /// names]
    #[arg(long, value_name = "FILE", requires = "evidence")]
    pub keys: Option<PathBuf>,
    /// Time limit for reading and checking; keys that are not checked by then are unknown
    #[arg(long, default_value = "60s", value_name = "TIME",
          value_parser = units::parse_positive_duration)]
    pub timeout: Duration,
    /// Maximum search steps for each key or group of keys checked together; each step takes about
    /// 64 bytes of memory
    #[arg(long, default_value_t = kvraft_checker::DEFAULT_MAX_STEPS, value_name = "N",
          value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    pub max_steps: u64,
    /// File for the verdict as JUnit XML, with a test case for each property and violated key
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
}

/// Verdicts for a history.
pub struct CheckResult<'a> {
    pub history: &'a History,
    pub subjects: &'a [Subject],
    /// Empty for a saved history, which does not name the version of its store.
    pub known_bugs: &'a BugMatches,
    pub properties: Vec<PropertyResult>,
    pub elapsed: Duration,
    /// False if the time ran out while the history was read.
    is_read: bool,
}

pub fn job(command: Check) -> Job {
    Job::new(Needs::NoCluster, command, run)
}

async fn run(global: &Global, command: Check) -> CommandResult {
    if command.evidence {
        return evidence::run(global, &command.file, command.keys);
    }
    let began = Instant::now();
    let file = command.file.clone();
    let reading = Progress::spinner("reading the history");
    // A pipe can block a read for ever, so the thread is left behind when the time is over.
    let read = timeout(command.timeout, run_blocking(move || read_history(&file))).await;
    drop(reading);
    let is_read = read.is_ok();
    let history = if let Ok(read) = read { read?? } else { Default::default() };
    let done = Arc::new(AtomicUsize::new(0));
    let stop = Arc::new(AtomicBool::new(false));
    let deadline = began + command.timeout;
    let (steps, is_done, is_stopped) = (command.max_steps, Arc::clone(&done), Arc::clone(&stop));
    let total = history.keys.len() as u64;
    let work = run_blocking(move || {
        let mut go_on = |keys| {
            is_done.store(keys, Ordering::Relaxed);
            Instant::now() < deadline && !is_stopped.load(Ordering::Relaxed)
        };
        let subjects = check_history(&history, Limits { steps, go_on: &mut go_on }).subjects;
        let properties = properties(&history, &subjects);
        (history, subjects, properties)
    });
    tokio::pin!(work);
    let progress = Progress::count("checking keys", total);
    let mut interrupt = Interrupt::new()?;
    let mut interrupted = false;
    let mut tick = tokio::time::interval(Duration::from_millis(100));
    let (history, subjects, properties) = loop {
        tokio::select! {
            judged = &mut work => break judged?,
            _ = tick.tick() => progress.position(done.load(Ordering::Relaxed) as u64),
            () = interrupt.wait() => {
                interrupted = true;
                stop.store(true, Ordering::Relaxed);
            }
        }
    };
    drop(progress);
    if interrupted {
        return Err(Failure::new(Exit::Interrupted, "interrupted"));
    }
    let checked = CheckResult {
        history: &history,
        subjects: &subjects,
        known_bugs: &BugMatches::default(),
        properties,
        elapsed: began.elapsed(),
        is_read,
    };
    if let Some(path) = &command.junit {
        render::write_junit(&render::junit("kvctl check", &checked), path)?;
    }
    render::print_verdict(global, &checked)?;
    Ok(checked.verdict().exit_code())
}

impl CheckResult<'_> {
    pub fn of(judgement: &Judgement) -> CheckResult<'_> {
        let Judgement { record, result, known_bugs, properties, took, .. } = judgement;
        CheckResult {
            history: record.history(),
            subjects: &result.subjects,
            known_bugs,
            properties: properties.clone(),
            elapsed: *took,
            is_read: true,
        }
    }

    /// Counts the keys of all subjects whose verdict satisfies `is`.
    fn count(&self, is: impl Fn(&SubjectVerdict) -> bool) -> usize {
        let subjects = self.subjects.iter().filter(|subject| is(&subject.verdict));
        subjects.flat_map(|subject| &subject.keys).collect::<BTreeSet<_>>().len()
    }

    /// Counts the keys of valid subjects: those of watches, or all others.
    fn valid(&self, of_watches: bool) -> usize {
        let is_watch =
            |key: &usize| matches!(self.history.keys[*key].kind, KeyKind::Watched { .. });
        let valid = self.subjects.iter().filter(|it| it.verdict == SubjectVerdict::Valid);
        valid.flat_map(|it| &it.keys).filter(|key| is_watch(key) == of_watches).count()
    }

    fn violated(&self) -> usize {
        self.count(|judged| matches!(judged, SubjectVerdict::Violated(_)))
    }

    fn unknown(&self) -> usize {
        self.count(|judged| matches!(judged, SubjectVerdict::Unknown(_)))
    }

    /// Returns the reason why the history proves nothing, if it does not.
    fn why_without_evidence(&self) -> Option<&'static str> {
        match self.is_read {
            true => why_without_evidence(self.history),
            false => Some("reading the history took longer than --timeout"),
        }
    }

    fn verdict(&self) -> TrialVerdict {
        match (self.violated(), self.unknown()) {
            (0, 0) if self.why_without_evidence().is_none() => TrialVerdict::Valid,
            (0, _) => TrialVerdict::Unknown,
            _ => TrialVerdict::Violation,
        }
    }
}

/// Runs long work in its own thread.
pub async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let done = spawn_blocking(work).await;
    done.map_err(|error| Failure::failed(format!("the check itself failed: {error}")))
}

/// Reads a history in pieces, so that an event without an end cannot exhaust the memory.
fn read_history(path: &Path) -> Result<History, Failure> {
    let is_stdin = path.as_os_str() == "-";
    let name = match is_stdin {
        true => "standard input".to_owned(),
        false => path.display().to_string(),
    };
    let cannot = |error: io::Error| Failure::usage(format!("cannot read {name}: {error}"));
    let input: Box<dyn Read> = match is_stdin {
        true => Box::new(io::stdin()),
        false => Box::new(std::fs::File::open(path).map_err(cannot)?),
    };
    let mut input = TextReader::new(input);
    let mut reader = Reader::default();
    let mut memory = MemoryLimit::from_now();
    let mut unread = Vec::new();
    loop {
        let added = (&mut input).take(MAX_LINE as u64).read_to_end(&mut unread).map_err(cannot)?;
        // The piece may end inside a character.
        let text = unread.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let length = reader.read(text, added == 0);
        let length = length.map_err(|bad| Failure::usage(format!("{name}, {bad}")))?;
        if added == 0 {
            return Ok(reader.finish());
        }
        memory.count(unread.drain(..length).as_slice()).map_err(|too_large| {
            Failure::usage(format!("cannot check {name}: {too_large}"))
                .next("check only its first lines, or use a machine with more memory")
        })?;
    }
}
