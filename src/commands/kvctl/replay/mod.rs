//! `kvctl replay`: replays the recorded steps of a node's core.

mod render;
mod time_argument;

use std::path::PathBuf;
use std::time::Duration;

use crate::recording::{Analysis, RecordingTime, ReplayError, TimeSelection};
use kvraft_cli::Global;
use kvraft_cli::common::connection;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::common::node_or_directory;
use kvraft_cli::common::units::parse_positive_duration;
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output;
use time_argument::parse_time;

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

Exit codes: 0 identical, 4 a step differs, 1 the recording cannot be read, 2 wrong usage.")]
pub struct Replay {
    /// ID of a node, or a directory: that of a node or of its recording
    #[arg(value_name = "NODE|DIR")]
    pub what: String,
    /// Time around which to show the events
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_time,
          conflicts_with_all = ["from", "to"])]
    pub at: Option<RecordingTime>,
    /// Time span to show on each side of --at
    #[arg(long, value_name = "DURATION", default_value = "1s", requires = "at",
          value_parser = parse_positive_duration)]
    pub around: Duration,
    /// Start of the time window to show
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_time)]
    pub from: Option<RecordingTime>,
    /// End of the time window to show
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_time)]
    pub to: Option<RecordingTime>,
    /// Show every step, including heartbeats; without a time, show the whole recording
    #[arg(long)]
    pub trace: bool,
}

pub fn job(command: Replay) -> Job {
    if connection::parse_node(&command.what).is_err() {
        return Job::new(Needs::NoCluster, command, run);
    }
    Job::new(Needs::LocalCluster, command, run)
        .instead(|_, services, _| services.run_kvctl("its host", &["replay", services.data()]))
}

async fn run(global: &Global, command: Replay) -> CommandResult {
    let Replay { what, at, around, from, to, trace: is_verbose } = command;
    let directory = directory(global, &what)?;
    let selection = TimeSelection { at, around, from, to };
    output::quiet_panics(crate::recording::THREAD);
    let Analysis { result, trace, named_times } = crate::recording::analyse(
        directory, selection, is_verbose,
    )
    .map_err(|error| match error {
        ReplayError::ReversedWindow => Failure::usage("--from is later than --to"),
        error => Failure::failed(error.to_string()),
    })?;
    render::verdict(global, &result, &trace, &named_times)?;
    Ok(if result.divergence.is_some() {
        Exit::Violated as u8
    } else if result.damaged.is_empty() {
        0
    } else {
        Exit::Failed as u8
    })
}

/// Returns the directory of the selected recording.
fn directory(global: &Global, what: &str) -> Result<PathBuf, Failure> {
    node_or_directory::resolve(global, what, "record", |cluster, node| {
        let node_directory = cluster.node(node);
        match (node_directory.record_directory(), node_directory.path().is_dir()) {
            (record, true) if record.is_dir() => Ok(record),
            (_, true) => Err(Failure::failed(format!("node {node} has no recording"))
                .suggest("record a new cluster", global.command("cluster up --record"))
                .suggest("record this one", global.command("config set record=true"))),
            (_, false) => Err(Failure::usage(format!("there is no node {node}"))),
        }
    })
}
