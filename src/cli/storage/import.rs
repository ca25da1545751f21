//! `kvctl import`: loads a table, JSON, or an export of etcdctl or Consul.
//!
//! # Ordering and failures
//!
//! Many puts are in flight at once. Each is one write of the client's session, so the loss of a
//! leader neither loses nor duplicates a record. Two lines with the same key are never in flight
//! together: the later one waits and therefore wins, as in the file.
//!
//! A file is read twice, so an error in it is found before the first write. If a line from a pipe
//! is invalid, all lines before it have been sent to the cluster and none after it. The import
//! waits for them, so the reported number of loaded records is exact.

mod ambiguity;
mod columns;
mod conversion;
mod detection;
mod document;
mod exports;
mod input;
mod json_text;
mod leases;
mod lines;
mod options;
mod record;
mod source;
mod table;

#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until};

use crate::Global;
use crate::common::connection::{self, ClusterConnection};
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::common::units::{parse_positive_duration, short_duration};
use crate::failure::{CommandResult, Exit, Failure};
use crate::keys::key_encoding::JsonPair;
use crate::output::{self, Format, Progress};
use kvraft_client::{ClientError, Options};
use kvraft_kv::{Operation, PutRequest, RequestOp, Transaction};
use kvraft_net::trace;
use leases::LeaseMap;
use options::ReadingOptions;
use record::{ImportRecord, Place};
use serde_json::{Value, json};
use source::Source;

/// Number of records that `--dry-run` shows.
const PREVIEW_RECORDS: u64 = 10;

/// Size up to which every cluster accepts a record.
const SMALL_RECORD_BYTES: usize = 1 << 10;

/// Upper bound of the bytes that a transaction adds to a put.
const TRANSACTION_BYTES: usize = 16;

/// Load keys from CSV, TSV or JSON, or from an export of etcdctl or Consul
///
/// The contents show the format, and a note says how they were read. A table has two columns, or a
/// header with `key` and `value`. JSON is an object from key to value, a list of records or pairs,
/// or one record in each line. A record is {"key": …, "value": …}, or has key_b64 and value_b64 in
/// base64. A JSON value other than a string is stored as JSON text, and null is refused.
///
/// A file is checked to its end before the first write. If the input is ambiguous, the error names
/// the option that chooses.
///
/// If the leader is lost, the import waits; no record is lost or duplicated. Loading the same file
/// again is harmless. With an etcd, the import stops at a record whose outcome is unknown.
///
/// A record with lease and ttl_seconds, as written by `kvctl export --leases`, is attached to a new
/// lease with that duration. Records that share a lease share the new one.
///
/// Keys from `etcdctl get -w json` and `consul kv export` lose their leases and flags.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl import settings.csv
  kvctl import users.csv --key-column id --value-column email
  kvctl import users.csv --key-column id --dry-run
  kvctl import data.jsonl
  gzip -dc data.jsonl.gz | kvctl import -
  kvctl import data.jsonl --prefix copy/ --rate 300
  kvctl import data.jsonl --on-error skip
  etcdctl get --prefix app/ -w json | kvctl import -
  consul kv export app/ | kvctl import -

JSON fields: schema_version, loaded, skipped (bad lines), lines, bytes, seconds, complete, leases
(granted); in a JSON object or list and in another tool's export, a line is one record. With
--dry-run, loaded counts what would be loaded, and records has the first ones")]
pub struct Import {
    /// File to load; `-` reads standard input
    pub file: PathBuf,
    /// Prefix to add to every key
    #[arg(long, default_value = "", hide_default_value = true)]
    pub prefix: String,
    /// Maximum number of records per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: Option<u32>,
    /// Check the input and show its first records; needs no cluster
    #[arg(long)]
    pub dry_run: bool,
    /// Action for a bad line
    #[arg(long, value_enum, default_value_t = OnError::Stop)]
    pub on_error: OnError,
    /// Maximum number of records in flight
    #[arg(long, default_value_t = 64, value_name = "N",
          value_parser = clap::value_parser!(u16).range(1..=512))]
    pub in_flight: u16,
    /// Time limit for each record
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
    #[command(flatten)]
    reading: ReadingOptions,
}

/// Action for a line that is not a valid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum OnError {
    /// Load nothing from a file; from a pipe, the lines before it are loaded
    Stop,
    /// Report the line on standard error and continue; fail only if every line is bad
    Skip,
}

/// Result of an import, also its JSON output.
#[derive(Debug, Default, Serialize)]
struct ImportSummary {
    loaded: u64,
    skipped: u64,
    lines: u64,
    bytes: u64,
    seconds: f64,
    complete: bool,
    leases: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<Vec<Value>>,
}

impl Import {
    /// Returns the name of the input for messages.
    fn source(&self) -> String {
        match self.file.as_os_str() == "-" {
            true => "standard input".to_owned(),
            false => self.file.display().to_string(),
        }
    }

    fn cannot_read(&self, error: &io::Error) -> Failure {
        Failure::usage(format!("cannot read {}: {error}", self.source()))
    }
}

pub fn job(command: Import) -> Job {
    match command.dry_run {
        true => Job::new(Needs::Anything, command, preview),
        false => Job::new(Needs::Nodes, command, run),
    }
}

async fn preview(global: &Global, command: Import) -> CommandResult {
    let (file, total) = open(&command.file).await.map_err(|error| command.cannot_read(&error))?;
    let mut source = Source::start(&command, &file)?;
    let mut summary = ImportSummary { complete: true, ..ImportSummary::default() };
    let mut first = Vec::new();
    let progress = Progress::bytes("checking", total);
    while let Some(record) = source.next().await? {
        progress.position(source.input.position());
        summary.loaded += 1;
        summary.bytes += (record.key.len() + record.value.len()) as u64;
        if summary.loaded <= PREVIEW_RECORDS {
            first.push(record);
        }
    }
    drop(progress);
    let pairs =
        first.iter().map(|ImportRecord { key, value, .. }| JsonPair { key, value, lease: None });
    let records = Vec::from_iter(pairs.map(|pair| json!(pair)));
    if global.output == Format::Json {
        summary.lines = source.last.number();
        output::json(&ImportSummary {
            records: Some(records),
            skipped: source.skipped,
            ..summary
        })?;
    } else {
        records.iter().try_for_each(|record| output::line(record.to_string()))?;
        output::note(format!("would load {}; nothing was written", count(summary.loaded)));
    }
    Ok(0)
}

fn count(records: u64) -> String {
    format!("{records} {}", if records == 1 { "record" } else { "records" })
}

async fn run(global: &Global, command: Import) -> CommandResult {
    let options = Options::default()
        .with_timeout(command.timeout)
        .with_max_in_flight(command.in_flight.into());
    // Open the file first: a misspelled name should not wait for the cluster.
    let (file, total) = open(&command.file).await.map_err(|error| command.cannot_read(&error))?;
    let cluster = connection::connect_with(global, None, options).await?;
    let began = Instant::now();
    let checked = match total {
        Some(total) => check(&cluster, &command, &file, total).await,
        None => Ok(()),
    };
    let source = match checked.and_then(|()| Source::start(&command, &file)) {
        Ok(source) => source,
        Err(failure) => return fail_unwritten(global, &ImportSummary::default(), failure),
    };
    let mut import = Importer {
        progress: Progress::bytes("importing", total),
        cluster: &cluster,
        source,
        command: &command,
        leases: LeaseMap::default(),
        summary: ImportSummary::default(),
        submitted: 0,
    };
    let completion = import.run().await;
    let Importer { mut summary, progress, leases, source, submitted, .. } = import;
    drop(progress);
    summary.lines = source.last.number();
    summary.skipped = source.skipped;
    summary.leases = leases.granted();
    summary.seconds = began.elapsed().as_secs_f64();
    summary.complete = completion.is_ok();
    match completion {
        Ok(()) => report(global, &summary, source.last.unit()).map(|()| 0),
        Err(failure) if submitted == 0 => fail_unwritten(global, &summary, failure),
        Err(mut failure) => {
            report(global, &summary, source.last.unit())?;
            failure.message += &format!(
                "\n       loaded so far: {} up to {} (loading them again is harmless)",
                count(summary.loaded),
                source.last
            );
            Err(failure)
        }
    }
}

fn fail_unwritten(global: &Global, summary: &ImportSummary, mut failure: Failure) -> CommandResult {
    if global.output == Format::Json {
        output::json(summary)?;
    }
    failure.message += "\n       nothing was loaded";
    Err(failure)
}

/// Returns the file, or standard input for `-`, and its length if it can be read twice.
async fn open(path: &Path) -> io::Result<(File, Option<u64>)> {
    let file = match path.as_os_str() == "-" {
        true => io::stdin().as_fd().try_clone_to_owned()?.into(),
        false => tokio::fs::File::open(path).await?.into_std().await,
    };
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        return Err(io::Error::other("it is a directory"));
    }
    Ok((file, metadata.is_file().then_some(metadata.len())))
}

/// Reads `file` to its end without a write, and returns to its start.
async fn check(
    cluster: &ClusterConnection<'_>,
    command: &Import,
    mut file: &File,
    total: u64,
) -> Result<(), Failure> {
    let start = file.stream_position().map_err(|error| command.cannot_read(&error))?;
    let mut source = Source::start(command, file)?;
    source.is_silent = true;
    let progress = Progress::bytes("checking", Some(total));
    let mut largest = (SMALL_RECORD_BYTES, None);
    while let Some(record) = source.next().await? {
        progress.position(source.input.position());
        let bytes = record.key.len() + record.value.len();
        if bytes > largest.0 {
            largest = (bytes, Some((source.last, record)));
        }
    }
    if let (_, Some((place, ImportRecord { key, mut value, .. }))) = largest {
        // Only the cluster knows its limit. It checks the size of a branch that never runs too.
        value.truncate(value.len().saturating_sub(TRANSACTION_BYTES));
        let failure = vec![RequestOp::Put(PutRequest { key, value, ..PutRequest::default() })];
        let probe = Operation::Transaction(Transaction { failure, ..Transaction::default() });
        if let Err(ClientError::Invalid(why)) = cluster.client.write(probe).await {
            source.skip_or_stop(place, &why)?;
        }
    }
    file.seek(SeekFrom::Start(start)).map(drop).map_err(|error| command.cannot_read(&error))
}

/// `unit` is the word for a part of the input.
fn report(global: &Global, summary: &ImportSummary, unit: &str) -> Result<(), Failure> {
    match global.output {
        Format::Json => output::json(summary),
        Format::Table | Format::Name => {
            let rate = summary.loaded as f64 / summary.seconds.max(0.001);
            let skipped = match summary.skipped {
                0 => String::new(),
                1 => format!(", 1 bad {unit} skipped"),
                skipped => format!(", {skipped} bad {unit}s skipped"),
            };
            let leases = match summary.leases {
                0 => String::new(),
                1 => ", 1 lease granted".to_owned(),
                leases => format!(", {leases} leases granted"),
            };
            output::line(format!(
                "loaded {} in {} ({rate:.0}/s){skipped}{leases}",
                count(summary.loaded),
                short_duration(Duration::from_secs_f64(summary.seconds)),
            ))
        }
    }
}

struct Importer<'a> {
    cluster: &'a ClusterConnection<'a>,
    source: Source<'a>,
    command: &'a Import,
    leases: LeaseMap,
    progress: Progress,
    summary: ImportSummary,
    submitted: u32,
}

/// Result of one put.
struct PutCompletion {
    place: Place,
    key: Bytes,
    bytes: usize,
    result: Result<(), ClientError>,
}

impl Importer<'_> {
    async fn run(&mut self) -> Result<(), Failure> {
        // Use tasks, not futures polled here: they continue while this loop waits for the next
        // line.
        let mut in_flight = JoinSet::new();
        let mut keys = HashSet::new();
        let mut stop = self.feed(&mut in_flight, &mut keys).await;
        // Wait for the puts in flight. Each ends by its own deadline.
        while let Some(completion) = in_flight.join_next().await {
            let completion = self.handle_completion(&mut keys, completion).await;
            stop = stop.and(completion);
        }
        stop?;
        if self.summary.loaded == 0 && self.source.skipped > 0 {
            return Err(Failure::failed("the cluster has refused every record"));
        }
        Ok(())
    }

    /// Sends line after line to the cluster until the end of the file or the first failure.
    async fn feed(
        &mut self,
        in_flight: &mut JoinSet<PutCompletion>,
        keys: &mut HashSet<Bytes>,
    ) -> Result<(), Failure> {
        let mut interrupt = Interrupt::new()?;
        let interrupted = || Failure::new(Exit::Interrupted, "interrupted");
        let began = Instant::now();
        loop {
            let pair = tokio::select! {
                pair = self.source.next() => pair?,
                () = interrupt.wait() => return Err(interrupted()),
            };
            let Some(pair) = pair else { return Ok(()) };
            let place = self.source.last;
            let key = pair.key;
            let due = self
                .command
                .rate
                .map(|rate| began + Duration::from_secs(1) * self.submitted / rate);
            self.submitted = self.submitted.saturating_add(1);
            loop {
                let full = in_flight.len() >= self.command.in_flight.into();
                let early = due.is_some_and(|due| Instant::now() < due);
                if !full && !early && !keys.contains(&key) {
                    break;
                }
                tokio::select! {
                    Some(completion) = in_flight.join_next() => {
                        self.handle_completion(keys, completion).await?;
                    }
                    () = sleep_until(due.unwrap_or(began)), if early => {}
                    () = interrupt.wait() => return Err(interrupted()),
                }
            }
            keys.insert(key.clone());
            let client = self.cluster.client.clone();
            let lease = pair.lease.map(|(old, seconds)| self.leases.replacement_for(old, seconds));
            let putting = async move {
                let bytes = key.len() + pair.value.len();
                let result = leases::put(&client, key.clone(), pair.value, lease).await;
                PutCompletion { place, key, bytes, result }
            };
            in_flight.spawn_local(trace::within(trace::current(), putting));
        }
    }

    async fn handle_completion(
        &mut self,
        keys: &mut HashSet<Bytes>,
        completion: Result<PutCompletion, JoinError>,
    ) -> Result<(), Failure> {
        let PutCompletion { place, key, bytes, result } =
            completion.map_err(|error| Failure::failed(format!("a put failed: {error}")))?;
        keys.remove(&key);
        match result {
            Ok(()) => {
                self.summary.loaded += 1;
                self.summary.bytes += bytes as u64;
                self.progress.position(self.source.input.position());
                self.progress.message(format!("{} records", self.summary.loaded));
                Ok(())
            }
            Err(ClientError::Invalid(why)) => self.source.skip_or_stop(place, &why),
            Err(error) => Err(Failure::from(error).with_context(place)),
        }
    }
}
