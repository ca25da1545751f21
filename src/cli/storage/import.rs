//! `kvctl import`: loads a table, JSON, or an export of etcdctl or Consul.
//!
//! # Ordering and failures
//!
//! Many puts are in flight at once. Each is one write of the client's session, so the loss of a
//! leader neither loses nor duplicates a record. Two lines with the same key are never in flight
//! together: the later one waits and therefore wins, as in the file.
//!
//! If a line is invalid, all lines before it have been sent to the cluster and none after it. The
//! import waits for them, so the reported number of loaded records is exact.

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
mod table;

#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::io::{self, Read};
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
use crate::output::{self, Format, Progress};
use ambiguity::Ambiguity;
use input::Input;
use kvraft_client::{ClientError, Options};
use kvraft_net::trace;
use kvraft_text::NotText;
use leases::LeaseMap;
use options::ReadingOptions;
use record::{ImportRecord, Item, Place};

/// Next step for an input in which nothing is a record.
const FORMATS: &str = "import reads CSV, TSV, JSON Lines such as {\"key\":\"k\",\"value\":\"v\"}, \
                       a JSON object or list, and the output of `etcdctl get -w json` and \
                       `consul kv export`; --format overrides its guess";

/// Load keys from CSV, TSV or JSON, or from an export of etcdctl or Consul
///
/// The contents show the format. A table has two columns, or a header with `key` and `value`. JSON
/// is an object from key to value, a list of records or pairs, or one record in each line. A record
/// is {"key": …, "value": …}, or has key_b64 and value_b64 in base64. If the input is ambiguous,
/// nothing is written, and the error names the option that chooses.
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
  kvctl import data.jsonl
  gzip -dc data.jsonl.gz | kvctl import -
  kvctl import data.jsonl --prefix copy/ --rate 300
  kvctl import data.jsonl --on-error skip
  etcdctl get --prefix app/ -w json | kvctl import -
  consul kv export app/ | kvctl import -

JSON fields: schema_version, loaded, skipped (bad lines), lines, bytes, seconds, complete, leases
(granted); in a JSON object or list and in another tool's export, a line is one record")]
pub struct Import {
    /// File to load; `-` reads standard input
    pub file: PathBuf,
    /// Prefix to add to every key
    #[arg(long, default_value = "", hide_default_value = true)]
    pub prefix: String,
    /// Maximum number of records per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: Option<u32>,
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
    /// Stop at the line; the lines before it are loaded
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
}

pub fn job(command: Import) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Import) -> CommandResult {
    let options = Options {
        timeout: command.timeout,
        max_in_flight: command.in_flight.into(),
        ..Options::default()
    };
    // Open the file first: a misspelled name should not wait for the cluster.
    let (file, total) = open(&command.file).await?;
    let cluster = connection::connect_with(global, None, options).await?;
    let began = Instant::now();
    let mut import = Importer {
        progress: Progress::bytes("importing", total),
        cluster: &cluster,
        input: Input::start(file, command.reading.clone())
            .map_err(|error| Failure::failed(format!("cannot start a thread: {error}")))?,
        last: Place::Line(0),
        command: &command,
        leases: LeaseMap::default(),
        summary: ImportSummary::default(),
    };
    let completion = import.run().await;
    let Importer { mut summary, progress, leases, last, .. } = import;
    drop(progress);
    summary.lines = last.number();
    summary.leases = leases.granted();
    summary.seconds = began.elapsed().as_secs_f64();
    summary.complete = completion.is_ok();
    let is_refused = last.number() == 0 && matches!(&completion, Err(it) if it.exit == Exit::Usage);
    if !is_refused || global.output == Format::Json {
        report(global, &summary, last.unit())?;
    }
    completion.map(|()| 0)
}

/// Returns the file, or standard input for `-`, and its length if that is known.
async fn open(path: &Path) -> Result<(Box<dyn Read + Send>, Option<u64>), Failure> {
    if path.as_os_str() == "-" {
        return Ok((Box::new(io::stdin()), None));
    }
    let cannot = |error| Failure::usage(format!("cannot read {}: {error}", path.display()));
    let file = tokio::fs::File::open(path).await.map_err(cannot)?;
    let metadata = file.metadata().await.map_err(cannot)?;
    if metadata.is_dir() {
        return Err(cannot(io::Error::other("it is a directory")));
    }
    Ok((Box::new(file.into_std().await), metadata.is_file().then_some(metadata.len())))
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
            let records = if summary.loaded == 1 { "record" } else { "records" };
            output::line(format!(
                "loaded {} {records} in {} ({rate:.0}/s){skipped}{leases}",
                summary.loaded,
                short_duration(Duration::from_secs_f64(summary.seconds)),
            ))
        }
    }
}

struct Importer<'a> {
    cluster: &'a ClusterConnection<'a>,
    input: Input,
    /// Position of the latest item.
    last: Place,
    command: &'a Import,
    leases: LeaseMap,
    progress: Progress,
    summary: ImportSummary,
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
        stop.map_err(|failure| self.add_progress(failure))?;
        if self.summary.loaded == 0 && self.summary.skipped > 0 {
            let text = format!("nothing was loaded: {} has no valid record", self.source());
            return Err(Failure::failed(text).next(FORMATS));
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
        let mut submitted = 0_u32;
        loop {
            let item = tokio::select! {
                item = self.input.next() => item,
                () = interrupt.wait() => return Err(interrupted()),
            };
            let item = item.map_err(|error| self.unreadable(&error))?;
            let Some(item) = item else { return Ok(()) };
            let Some(pair) = self.accept(item)? else { continue };
            let place = self.last;
            let key: Bytes = [self.command.prefix.as_bytes(), &pair.key].concat().into();
            let due =
                self.command.rate.map(|rate| began + Duration::from_secs(1) * submitted / rate);
            submitted = submitted.saturating_add(1);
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

    fn unreadable(&self, error: &io::Error) -> Failure {
        let source = self.source();
        let cause = error.get_ref();
        if let Some(Ambiguity { problem, remedy }) = cause.and_then(|it| it.downcast_ref()) {
            let text = format!("nothing was loaded from {source}: {problem}");
            return Failure::usage(text).next(*remedy);
        }
        let failure = Failure::failed(format!("cannot read {source}: {error}"));
        match cause.and_then(|it| it.downcast_ref()) {
            // The user may have passed a workbook.
            Some(NotText::Other(_)) => failure.next(FORMATS),
            _ => failure,
        }
    }

    /// Returns the record of an item, if it has one.
    fn accept(&mut self, item: Item) -> Result<Option<ImportRecord>, Failure> {
        match item {
            Item::Record(place, record) => {
                self.last = place;
                return Ok(Some(record));
            }
            Item::Blank(place) => self.last = place,
            Item::Bad(place, why) => {
                self.last = place;
                self.skip_or_stop(place, &why)?;
            }
            Item::Warning(text) => output::warn(text),
        }
        Ok(None)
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
                self.progress.position(self.input.position());
                self.progress.message(format!("{} records", self.summary.loaded));
                Ok(())
            }
            Err(ClientError::Invalid(why)) => self.skip_or_stop(place, &why),
            Err(error) => Err(Failure::from(error).with_context(place)),
        }
    }

    fn skip_or_stop(&mut self, place: Place, why: &str) -> Result<(), Failure> {
        let text = format!("{place} of {}: {why}", self.source());
        if self.command.on_error == OnError::Skip {
            self.summary.skipped += 1;
            output::warn(format!("{text}; skipped"));
            return Ok(());
        }
        let mut failure = Failure::failed(text);
        if place == Place::Line(1) {
            failure = failure.next(FORMATS);
        }
        let unit = place.unit();
        Err(failure.next(format!("fix the {unit}, or skip bad {unit}s with --on-error skip")))
    }

    /// Returns the name of the source for messages.
    fn source(&self) -> String {
        match self.command.file.as_os_str() == "-" {
            true => "standard input".to_owned(),
            false => self.command.file.display().to_string(),
        }
    }

    /// Adds the progress made before the failure to its message.
    fn add_progress(&self, mut failure: Failure) -> Failure {
        let loaded = self.summary.loaded;
        let part = match self.last {
            Place::Line(0) => return failure,
            Place::Line(lines) => format!("from the first {lines} lines"),
            Place::Record(records) => format!("of the first {records}"),
        };
        failure.message.push_str(&format!(
            "\n       loaded so far: {loaded} records {part} (loading them again is harmless)"
        ));
        failure
    }
}
