//! `kvctl import`: loads an export, JSON, a table, a `.env` file, or a dump of etcd or Consul.
//!
//! An input is read correctly or not at all. Where it has several readings, the error shows them,
//! with the option for each. So an import has two phases:
//!
//! 1. `input` picks the reader of the format, which passes the records to a `collector`. The
//!    collector keeps them in a `spool`, so the end of a pipe is known before the first write.
//! 2. The `loader` writes them in transactions.

mod collector;
mod columns;
mod document;
mod dump;
mod duplicates;
mod entries;
mod env;
mod input;
mod json;
mod loader;
mod options;
mod read_error;
mod record;
mod spool;
mod table;

#[cfg(test)]
mod tests;

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::{Value, json};

use crate::Global;
use crate::common::connection;
use crate::common::job::{Job, Needs};
use crate::common::units::{parse_positive_duration, short_duration};
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::JsonPair;
use crate::output::{self, Format, Progress};
use collector::CheckedInput;
use kvraft_client::Options;
use loader::{Loader, Pace, Written};
use options::ReadingOptions;
use record::{Record, count, quoted};

/// Number of records that `--dry-run` shows.
const PREVIEW_RECORDS: usize = 10;

/// Load keys from an export, CSV, JSON, a .env file, or a dump of etcd or Consul
///
/// The contents show the format. A table has two columns, or a header with `key` and `value`. JSON
/// is an object from key to value, a list of records or pairs, or one record in each line. A record
/// is {"key": …, "value": …}, or has key_b64 and value_b64 in base64. A JSON value other than a
/// string is stored as JSON text, and null is refused. Text is UTF-8, unless it begins with a
/// byte-order mark.
///
/// The input is checked to its end before the first write, also from a pipe. If it is ambiguous,
/// the error names the options that decide.
///
/// If the leader is lost, the import waits; no record is lost or duplicated. With an etcd, it stops
/// at a write whose outcome is unknown. Loading the same file again is harmless.
///
/// Each lease of an export is granted again, with a new ID.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl import settings.csv
  kvctl import settings.csv --encoding windows-1250
  kvctl import users.csv --key-column id --value-column email
  kvctl import users.csv --key-column id --dry-run
  kvctl import .env --prefix app/
  gzip -dc data.jsonl.gz | kvctl import -
  kvctl import data.jsonl --prefix copy/ --rate 300
  kvctl import data.jsonl --on-error skip
  etcdctl get --prefix app/ -w json | kvctl import -
  consul kv export app/ | kvctl import -")]
pub struct Import {
    /// File to load; `-` reads standard input
    pub file: PathBuf,
    /// Check the input and show its first records; needs no cluster
    #[arg(long)]
    pub dry_run: bool,
    /// Time limit for each transaction
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
    #[command(flatten)]
    pace: Pace,
    #[command(flatten)]
    reading: ReadingOptions,
}

/// Result of an import, also its JSON output.
#[derive(Debug, Default, Serialize)]
struct ImportSummary {
    loaded: u64,
    unknown: u64,
    skipped: u64,
    omitted: u64,
    lines: u64,
    bytes: u64,
    seconds: f64,
    complete: bool,
    leases: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<Vec<Value>>,
}

impl ImportSummary {
    fn of(input: &CheckedInput) -> ImportSummary {
        let CheckedInput { skipped, omitted, last, .. } = *input;
        ImportSummary { skipped, omitted, lines: last.number(), ..ImportSummary::default() }
    }

    /// Returns the words for the records that are not loaded, and for the leases.
    fn remarks(&self, input: &CheckedInput) -> String {
        let bad = format!("bad {}", input.last.unit());
        let all = [
            (self.skipped, &*bad, "skipped"),
            (self.omitted, "repeated or leased record", "omitted"),
            (self.leases, "lease", "granted"),
        ];
        let remark = |(number, noun, verb)| format!(", {} {verb}", count(number, noun));
        all.into_iter().filter(|(number, ..)| *number > 0).map(remark).collect()
    }
}

impl Import {
    /// Returns the name of the input for messages.
    fn source(&self) -> String {
        match self.file.as_os_str() == "-" {
            true => "standard input".to_owned(),
            false => self.file.display().to_string(),
        }
    }

    fn open(&self) -> Result<File, Failure> {
        let file = match self.file.as_os_str() == "-" {
            true => io::stdin().as_fd().try_clone_to_owned().map(File::from),
            false if self.file.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
            false => File::open(&self.file),
        };
        file.map_err(|error| Failure::usage(format!("cannot read {}: {error}", self.source())))
    }

    /// Reads `file` to its end, and says how.
    async fn check(&self, file: File) -> Result<CheckedInput, Failure> {
        let metadata = file.metadata().ok().filter(|metadata| metadata.is_file());
        let progress = Progress::bytes("checking", metadata.map(|metadata| metadata.len()));
        let file = progress.track(file);
        let options = self.reading.clone();
        let read = tokio::task::spawn_blocking(move || input::read(file, &options)).await;
        let read = read.map_err(|error| Failure::failed(format!("the reader failed: {error}")))?;
        let mut input = read.map_err(|failure| failure.with_context(self.source()))?;
        let first = input.records()?.next().transpose()?;
        if let Some(first) = first {
            let key = quoted(&first.key);
            output::note(format!("read as {}; the first key is {key}", input.reading));
        }
        Ok(input)
    }
}

pub fn job(command: Import) -> Job {
    match command.dry_run {
        true => Job::new(Needs::Anything, command, preview),
        false => Job::new(Needs::Nodes, command, run),
    }
}

async fn preview(global: &Global, command: Import) -> CommandResult {
    let mut input = command.check(command.open()?).await?;
    let mut summary = ImportSummary { complete: true, ..ImportSummary::of(&input) };
    let mut first = Vec::new();
    for record in input.records()? {
        let record = record?;
        summary.loaded += 1;
        summary.bytes += record.size() as u64;
        if first.len() < PREVIEW_RECORDS {
            let Record { key, value, lease, .. } = record;
            first.push(json!(JsonPair { key: &key, value: &value, lease, export_records: None }));
        }
    }
    if global.output == Format::Json {
        output::json(&ImportSummary { records: Some(first), ..summary })?;
    } else {
        first.iter().try_for_each(|record| output::verbatim(record.to_string()))?;
        let records = count(summary.loaded, "record");
        let remarks = summary.remarks(&input);
        output::note(format!("would load {records}{remarks}; nothing was written"));
    }
    Ok(0)
}

async fn run(global: &Global, command: Import) -> CommandResult {
    // Open the file first: a misspelled name should not wait for the cluster.
    let file = command.open()?;
    let options = Options::default().with_timeout(command.timeout);
    let options = options.with_max_in_flight(loader::MAX_IN_FLIGHT.into());
    let cluster = connection::connect_with(global, None, options).await?;
    let began = Instant::now();
    let loader = Loader::new(&cluster.client, command.pace, command.reading.on_error);
    let mut input = match command.check(file).await {
        Ok(input) => input,
        Err(failure) => return fail(global, &ImportSummary::default(), failure, Vec::new()),
    };
    let mut summary = ImportSummary::of(&input);
    let mut written = Written::default();
    let result = loader.load(&mut input, &mut summary, &mut written).await;
    summary.seconds = began.elapsed().as_secs_f64();
    if let Err(failure) = result {
        return fail(global, &summary, failure, written.describe());
    }
    summary.complete = true;
    match global.output {
        Format::Json => output::json(&summary)?,
        Format::Table | Format::Name => output::line(format!(
            "loaded {} in {} ({:.0}/s){}",
            count(summary.loaded, "record"),
            short_duration(began.elapsed()),
            summary.loaded as f64 / summary.seconds.max(0.001),
            summary.remarks(&input),
        ))?,
    }
    Ok(0)
}

/// Adds to a failure what has been `written`.
fn fail(
    global: &Global,
    summary: &ImportSummary,
    mut failure: Failure,
    written: Vec<String>,
) -> CommandResult {
    if global.output == Format::Json {
        output::json(summary)?;
    }
    if written.is_empty() {
        failure.message += "\n       nothing was loaded";
        return Err(failure);
    }
    for line in written {
        failure.message += &format!("\n       {line}");
    }
    failure.message += "\n       no other record was loaded; loading the input again is harmless";
    Err(failure)
}
