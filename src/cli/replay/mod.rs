//! `kvctl replay`: replays the recorded steps of a node's core.
//!
//! [`state`](crate::state) defines the recording and its replay. This module finds and reads the
//! files, converts the times given by the user into times of the recording and prints the verdict.
//! The replay runs in its own thread, where a panic of the core is a finding.

mod core_choice;
mod files;
mod render;
mod time_argument;
mod trace;
mod verdict;

use std::path::PathBuf;
use std::time::Duration;

use super::failure::{CommandResult, Failure};
use super::units::parse_positive_duration;
use super::{Global, node_or_directory, output};
use files::RecordingFiles;
use time_argument::{TimeArgument, TimeWindow};
use trace::ReplayTrace;

/// Replay the last minutes of a node step by step, and verify that the results are the same
///
/// A cluster started with `--record` records the inputs of each node's consensus core. The core is
/// deterministic: the same inputs must lead to the same outputs and to the same state. The command
/// verifies this at every step. If you name a time, it also shows what happened around it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster up --record
  kvctl replay 3                              verify every recorded step
  kvctl replay 3 --at 17:03:12.5              also show the events within a second of that time
  kvctl replay 3 --at -10s --around 300ms     ten seconds before the recording's end
  kvctl replay 3 --from 17:03:10 --to 17:03:15 --trace
  kvctl replay /backup/nodes/3 -o json

The node may be running; its recording is not changed. TIME is a time of day (its last occurrence
before the recording ends), a timestamp like 2026-11-23T23:31:08.123Z (both in UTC, as `kvctl
cluster events` prints them), or an offset from the end of the recording (-10s).

Exit codes: 0 identical, 4 a step differs, 1 the recording cannot be read, 2 wrong usage.

JSON fields: schema_version, node, cluster, build, files, lives, steps, states (compared), state
(the last one reached), from_millis, to_millis (Unix time), open (still active, or its node was
killed), died (null, or the panic with which the core stopped its node), missing: before_millis,
steps; gaps (periods without steps): from_millis, to_millis, why; not_recorded (of the times that
were named): at_millis, why; divergence: null, or file, step (within its run), after_millis, why;
damaged: file, why; skipped: file, why; story: at_millis, says; story_cut (truncated)")]
pub struct Replay {
    /// ID of a node, or a directory: that of a node or of its recording
    #[arg(value_name = "NODE|DIR")]
    pub what: String,
    /// Time around which to show the events
    #[arg(long, value_name = "TIME", allow_hyphen_values = true,
          conflicts_with_all = ["from", "to"])]
    pub at: Option<TimeArgument>,
    /// Time span to show on each side of --at
    #[arg(long, value_name = "DURATION", default_value = "1s", requires = "at",
          value_parser = parse_positive_duration)]
    pub around: Duration,
    /// Start of the time window to show
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    pub from: Option<TimeArgument>,
    /// End of the time window to show
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    pub to: Option<TimeArgument>,
    /// Show every step, including heartbeats; without a time, show the whole recording
    #[arg(long)]
    pub trace: bool,
}

pub async fn run(global: &Global, command: Replay) -> CommandResult {
    let files = RecordingFiles::of(directory(global, &command.what)?)?;
    output::quiet_panics(THREAD);
    let work = move || {
        let times = command.requested_times(&files)?;
        let mut events = ReplayTrace::new(command.window(&times)?, command.trace);
        let verdict = core_choice::replay_all(&files, &mut events)?;
        Ok::<_, Failure>((verdict, events, times))
    };
    let thread = std::thread::Builder::new().name(THREAD.into()).spawn(work);
    let thread = thread.map_err(|e| Failure::failed(format!("cannot start a thread: {e}")))?;
    let (verdict, events, times) =
        thread.join().map_err(|_| Failure::failed("the replay itself failed"))??;
    render::verdict(global, &verdict, &events, &times.all())?;
    Ok(verdict.exit())
}

/// Name of the thread in which a panic is a finding and not a crash.
const THREAD: &str = "replay";

/// Returns the directory of the selected recording.
fn directory(global: &Global, what: &str) -> Result<PathBuf, Failure> {
    node_or_directory::resolve(global, what, "record", |cluster, node| {
        let node_directory = cluster.node(node);
        match (node_directory.record_directory(), node_directory.path().is_dir()) {
            (record, true) if record.is_dir() => Ok(record),
            (_, true) => Err(Failure::failed(format!("node {node} has no recording"))
                .next(format!("record a new cluster: kvctl{} cluster up --record", global.flag()))
                .next(format!(
                    "record this one: set `record = true` in {} while it is down",
                    cluster.cluster_toml().display()
                ))),
            (_, false) => Err(Failure::usage(format!("there is no node {node}"))),
        }
    })
}

/// Times given by the user, in nanoseconds of Unix time.
#[derive(Clone, Copy, Debug, Default)]
struct RequestedTimes {
    at: Option<u64>,
    from: Option<u64>,
    to: Option<u64>,
}

impl RequestedTimes {
    fn all(&self) -> Vec<u64> {
        [self.at, self.from, self.to].into_iter().flatten().collect()
    }
}

impl Replay {
    fn requested_times(&self, files: &RecordingFiles) -> Result<RequestedTimes, Failure> {
        if self.at.is_none() && self.from.is_none() && self.to.is_none() {
            return Ok(RequestedTimes::default());
        }
        let Some(end) = core_choice::end(files)? else { return Ok(RequestedTimes::default()) };
        let resolve = |argument: &Option<TimeArgument>| {
            argument.as_ref().map(|argument| argument.resolve(end))
        };
        Ok(RequestedTimes {
            at: resolve(&self.at),
            from: resolve(&self.from),
            to: resolve(&self.to),
        })
    }

    /// Returns the time window to show.
    fn window(&self, times: &RequestedTimes) -> Result<Option<TimeWindow>, Failure> {
        if let Some(at) = times.at {
            return Ok(Some(TimeWindow::around(at, self.around)));
        }
        if times.all().is_empty() {
            return Ok(self.trace.then_some(TimeWindow::ALL));
        }
        let (from, to) = (times.from.unwrap_or(0), times.to.unwrap_or(u64::MAX));
        match from <= to {
            true => Ok(Some(TimeWindow { from, to })),
            false => Err(Failure::usage("--from is later than --to")),
        }
    }
}
