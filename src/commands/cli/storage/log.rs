//! `kvctl log`: inspects the log of a node, running or not, without changing it.

use std::path::PathBuf;

use serde::Serialize;

use crate::Global;
use crate::cluster::standalone::hosts::names_a_host;
use crate::common::connection;
use crate::common::job::{Job, Needs};
use crate::common::node_or_directory;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Table};
use kvraft_storage::inspect::{
    InspectedRecord, InspectedSegment, InspectedSnapshot, Inspection, inspect,
};
use kvraft_storage::{DamagedEntry, LogError, ReadOnlyDisk};
use kvraft_types::{LogIndex, NodeId, Term};

/// Maximum number of attempts. A running node creates and deletes segments during the inspection.
const MAX_ATTEMPTS: u32 = 5;
/// Maximum number of records to show.
const MAX_RECORDS: usize = 1_000_000;

/// Subcommands of `kvctl log`.
#[derive(Clone, Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl log inspect 3                   show its contents
  kvctl log verify 3                    check it for damage")]
pub enum Log {
    Inspect(Inspect),
    Verify(Verify),
}

impl Log {
    /// Returns the argument that selects the log.
    pub(crate) fn what(&self) -> &str {
        match self {
            Log::Inspect(command) => &command.what,
            Log::Verify(command) => &command.what,
        }
    }
}

/// Show the contents of a node's log: segments, snapshots, damage; with --records every record
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl log inspect 3                            node 3 of the cluster, running or not
  kvctl log inspect 3 --records --from 100 --to 120
  kvctl log inspect /backup/nodes/3/log -o json
  kvctl log inspect 3 --ssh h1,h2,h3             on the host of a standalone node

Nothing is changed, and no lock is taken. Exit code 4 if something is damaged.")]
pub struct Inspect {
    /// ID of a node, or a directory: that of a node or of its log. With --ssh or --exec: an ID, or
    /// one of the hosts, which also works while all nodes are down
    #[arg(value_name = "NODE|DIR")]
    pub what: String,
    /// Show the records, including entries that were truncated
    #[arg(short = 'r', long)]
    pub records: bool,
    /// First index of the records to show
    #[arg(long, value_name = "INDEX", requires = "records", default_value_t = 0)]
    pub from: u64,
    /// Last index of the records to show
    #[arg(long, value_name = "INDEX", requires = "records", default_value_t = u64::MAX,
          hide_default_value = true)]
    pub to: u64,
}

/// Read the whole log of a node and all its snapshots, and report damage
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl log verify 3
  for n in 1 2 3; do kvctl log verify $n || echo \"node $n is damaged\"; done
  kvctl log verify h3 --ssh h1,h2,h3             on the host of a standalone node

Exit code 4 if something is damaged.")]
pub struct Verify {
    /// ID of a node, or a directory: that of a node or of its log. With --ssh or --exec: an ID, or
    /// one of the hosts, which also works while all nodes are down
    #[arg(value_name = "NODE|DIR")]
    pub what: String,
}

/// JSON output of the command.
#[derive(Serialize)]
struct LogOutput {
    directory: PathBuf,
    node: NodeId,
    cluster: u64,
    first_index: Option<LogIndex>,
    last_index: Option<LogIndex>,
    snapshot_index: Option<LogIndex>,
    snapshot_term: Option<Term>,
    unfinished_bytes: u64,
    refused: Option<String>,
    segments: Vec<InspectedSegment>,
    snapshots: Vec<InspectedSnapshot>,
    damage: Vec<DamagedEntry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<Vec<InspectedRecord>>,
    #[serde(skip)]
    is_damaged: bool,
}

pub fn job(global: &Global, command: Log) -> Job {
    let what = command.what();
    let is_host = names_a_host(global, what)
        && (global.remote.is_explicit() || !std::path::Path::new(what).is_dir());
    let needs = match connection::parse_node(what) {
        Ok(_) => Needs::NodeFiles,
        Err(_) if is_host => Needs::Hosts,
        Err(_) => Needs::NoCluster,
    };
    Job::new(needs, command, async |global, command| run(global, command))
}

fn run(global: &Global, command: Log) -> CommandResult {
    let (what, range, verify) = match command {
        Log::Inspect(command) => {
            (command.what, command.records.then_some(command.from..=command.to), false)
        }
        Log::Verify(command) => (command.what, None, true),
    };
    let directory = directory(global, &what)?;
    let mut records = Vec::new();
    let mut attempts = 1;
    let inspection = loop {
        records.clear();
        let mut visit = |record: &InspectedRecord| {
            let wanted = range.as_ref().is_some_and(|range| range.contains(&record.index.0));
            if wanted && records.len() < MAX_RECORDS {
                records.push(record.clone());
            }
        };
        let view = ReadOnlyDisk::open(&directory).map_err(|e| Failure::failed(e.to_string()))?;
        let result = inspect(view, &mut visit);
        let is_intact = matches!(&result, Ok(found) if !found.is_damaged);
        if is_intact || attempts == MAX_ATTEMPTS {
            break result;
        }
        attempts += 1;
    };
    let inspection = inspection.map_err(|error| match error {
        LogError::NotInitialised => {
            Failure::new(Exit::Failed, format!("there is no log in {}", directory.display()))
        }
        error => Failure::failed(error.to_string()),
    })?;
    if let Some(last) = records.get(MAX_RECORDS - 1) {
        output::warn(format!(
            "the list ends after {MAX_RECORDS} records, at index {}: continue with --from",
            last.index
        ));
    }
    let printed = build_output(directory, inspection, range.is_some().then_some(records));
    match global.output {
        Format::Json => output::json(&printed)?,
        Format::Name => printed.segments.iter().try_for_each(|s| output::verbatim(&s.file))?,
        Format::Table if verify => output::line(summary(&printed))?,
        Format::Table => print(&printed)?,
    }
    Ok(if printed.is_damaged { Exit::Violated as u8 } else { 0 })
}

/// Returns the directory of the selected log.
fn directory(global: &Global, what: &str) -> Result<PathBuf, Failure> {
    node_or_directory::resolve(global, what, "log", |cluster, node| {
        let directory = cluster.node(node).log_directory();
        match directory.is_dir() {
            true => Ok(directory),
            false => Err(Failure::usage(format!("there is no node {node}"))),
        }
    })
}

fn build_output(
    directory: PathBuf,
    found: Inspection,
    records: Option<Vec<InspectedRecord>>,
) -> LogOutput {
    let recovered = found.recovered.as_ref().ok();
    let metadata = recovered.map(|(recovered, _)| &recovered.snapshot);
    let torn_tail = recovered.and_then(|(recovered, _)| recovered.tear.as_ref());
    LogOutput {
        directory,
        node: found.identity.node,
        cluster: found.identity.cluster.0,
        first_index: recovered.map(|(_, first)| *first),
        last_index: recovered.map(|(recovered, _)| recovered.last_index),
        snapshot_index: metadata.map(|metadata| metadata.index),
        snapshot_term: metadata.map(|metadata| metadata.term),
        unfinished_bytes: torn_tail.map_or(0, |torn_tail| torn_tail.bytes),
        refused: found.recovered.as_ref().err().map(ToString::to_string),
        segments: found.segments,
        snapshots: found.snapshots,
        damage: found.damaged,
        records,
        is_damaged: found.is_damaged,
    }
}

/// Summarizes the state of the log in one line.
fn summary(found: &LogOutput) -> String {
    let subject = format!("the log of node {} of cluster {}", found.node, found.cluster);
    if let Some(why) = &found.refused {
        return format!("{subject} is damaged: {why}");
    }
    let range = match (found.first_index, found.last_index) {
        (Some(first), Some(last)) if first <= last => format!("entries {first} to {last}"),
        _ => "no entries".to_owned(),
    };
    let state = match (found.is_damaged, found.damage.len()) {
        (false, _) => "is intact".to_owned(),
        (true, 0) if found.snapshots.iter().any(|it| it.damage.is_some()) => {
            "is damaged: a snapshot cannot be read".to_owned()
        }
        (true, 0) => "is damaged, but no entry is missing".to_owned(),
        (true, entries) => format!("is damaged: {entries} entries cannot be read"),
    };
    format!(
        "{subject} {state}: {range}, snapshot at index {}",
        found.snapshot_index.unwrap_or_default()
    )
}

fn print(found: &LogOutput) -> Result<(), Failure> {
    output::line(summary(found))?;
    if found.unfinished_bytes > 0 {
        let bytes = found.unfinished_bytes;
        output::line(format!(
            "{bytes} bytes at the end are unfinished: a crash, or a write in progress"
        ))?;
    }
    let mut table =
        Table::new(&["segment", "version", "first", "groups", "entries", "used", "length"])
            .optional(&["version", "groups", "length"]);
    for s in &found.segments {
        let numbers = [s.groups, s.entries, s.end, s.length].map(|number| number.to_string());
        let names = [s.sequence.to_string(), s.version.to_string(), s.first_index.to_string()];
        table.add_row(names.into_iter().chain(numbers));
    }
    output::line("")?;
    table.print()?;
    if !found.snapshots.is_empty() {
        let mut table = Table::new(&["snapshot", "term", "bytes", "state"]);
        for s in &found.snapshots {
            let state = s.damage.clone().unwrap_or_else(|| "intact".to_owned());
            table.add_row([s.index.to_string(), s.term.to_string(), s.bytes.to_string(), state]);
        }
        output::line("")?;
        table.print()?;
    }
    if !found.damage.is_empty() {
        let mut table = Table::new(&["damaged", "term", "offset", "file"]);
        for d in &found.damage {
            let term = d.term.map_or_else(|| "?".to_owned(), |term| term.to_string());
            table.add_row([d.index.to_string(), term, d.offset.to_string(), d.file.clone()]);
        }
        output::line("")?;
        table.print()?;
    }
    if let Some(records) = found.records.as_ref().filter(|records| !records.is_empty()) {
        let mut table = Table::new(&["offset", "kind", "term", "index", "bytes", "file"]);
        for r in records {
            let numbers = [r.term.0, r.index.0, r.bytes as u64].map(|number| number.to_string());
            let row = [r.offset.to_string(), r.kind.to_owned()].into_iter().chain(numbers);
            table.add_row(row.chain([r.file.clone()]));
        }
        output::line("")?;
        table.print()?;
    }
    Ok(())
}
