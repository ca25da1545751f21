//! `kvctl import`: loads JSON Lines.
//!
//! # Ordering and failures
//!
//! Many puts are in flight at once. Each is one write of the client's session, so the loss of a
//! leader neither loses nor duplicates a record. Two lines with the same key are never in flight
//! together: the later one waits and therefore wins, as in the file.
//!
//! If a line is invalid, all lines before it have been sent to the cluster and none after it. The
//! import waits for them, so the reported number of loaded records is exact.

mod leases;
mod lines;

use std::collections::HashSet;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use tokio::io::{AsyncBufRead, BufReader};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until};

use crate::Global;
use crate::common::connection::{self, ClusterConnection};
use crate::common::interrupt::Interrupt;
use crate::common::units::{parse_positive_duration, short_duration};
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use kvraft_client::{ClientError, Options};
use kvraft_net::trace;
use kvraft_text::TextReader;
use leases::LeaseMap;
use lines::LineReader;

/// Load records from a file of JSON Lines
///
/// Each line is {"key": …, "value": …}, or has key_b64 and value_b64 in base64. If the leader is
/// lost, the import waits; no record is lost or duplicated. Loading the same file again is
/// harmless. With an etcd, the import stops at a record whose outcome is unknown.
///
/// A record with lease and ttl_seconds, as written by `kvctl export --leases`, is attached to a new
/// lease with that duration. Records that share a lease share the new one.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl import data.jsonl
  gzip -dc data.jsonl.gz | kvctl import -
  kvctl import data.jsonl --prefix copy/ --rate 300
  kvctl import data.jsonl --on-error skip

JSON fields: schema_version, loaded, skipped (bad lines), lines, bytes, seconds, complete, leases
(granted)")]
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
}

/// Action for a line that is not a valid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum OnError {
    /// Stop at the line; the lines before it are loaded
    Stop,
    /// Report the line on standard error and continue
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

pub async fn run(global: &Global, command: Import) -> CommandResult {
    let options = Options {
        timeout: command.timeout,
        max_in_flight: command.in_flight.into(),
        ..Options::default()
    };
    // Open the file first: a misspelled name should not wait for the cluster.
    let from_stdin = command.file.as_os_str() == "-";
    let (input, total): (Box<dyn AsyncBufRead + Unpin>, Option<u64>) = if from_stdin {
        (Box::new(BufReader::new(TextReader::new(tokio::io::stdin()))), None)
    } else {
        let read_failure = |error| {
            let file = command.file.display();
            Failure::new(Exit::Usage, format!("cannot read {file}: {error}"))
        };
        let file = tokio::fs::File::open(&command.file).await.map_err(read_failure)?;
        let metadata = file.metadata().await.map_err(read_failure)?;
        if metadata.is_dir() {
            let file = command.file.display();
            return Err(Failure::usage(format!("cannot read {file}: it is a directory")));
        }
        let length = metadata.is_file().then_some(metadata.len());
        (Box::new(BufReader::with_capacity(256 << 10, TextReader::new(file))), length)
    };
    let cluster = connection::connect_with(global, None, options).await?;
    let began = Instant::now();
    let mut import = Importer {
        progress: Progress::bytes("importing", total),
        cluster: &cluster,
        lines: LineReader::new(input),
        command: &command,
        leases: LeaseMap::default(),
        summary: ImportSummary::default(),
    };
    let completion = import.run().await;
    let Importer { mut summary, progress, leases, .. } = import;
    drop(progress);
    summary.leases = leases.granted();
    summary.seconds = began.elapsed().as_secs_f64();
    summary.complete = completion.is_ok();
    report(global, &summary)?;
    completion.map(|()| 0)
}

fn report(global: &Global, summary: &ImportSummary) -> Result<(), Failure> {
    match global.output {
        Format::Json => output::json(summary),
        Format::Table | Format::Name => {
            let rate = summary.loaded as f64 / summary.seconds.max(0.001);
            let skipped = match summary.skipped {
                0 => String::new(),
                1 => ", 1 bad line skipped".to_owned(),
                skipped => format!(", {skipped} bad lines skipped"),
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

struct Importer<'a, R> {
    cluster: &'a ClusterConnection<'a>,
    lines: LineReader<R>,
    command: &'a Import,
    leases: LeaseMap,
    progress: Progress,
    summary: ImportSummary,
}

/// Result of one put.
struct PutCompletion {
    line: u64,
    key: Bytes,
    bytes: usize,
    result: Result<(), ClientError>,
}

impl<R: AsyncBufRead + Unpin> Importer<'_, R> {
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
        stop.map_err(|failure| self.add_progress(failure))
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
            let line = tokio::select! {
                line = self.lines.next() => line,
                () = interrupt.wait() => return Err(interrupted()),
            };
            let Some(line) = line.map_err(|error| {
                Failure::failed(format!("cannot read {}: {error}", self.source()))
            })?
            else {
                return Ok(());
            };
            self.summary.lines = line.number;
            let pair = match line.pair {
                Ok(Some(pair)) => pair,
                Ok(None) => continue,
                Err(why) => {
                    self.bad_line(line.number, &why)?;
                    continue;
                }
            };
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
                PutCompletion { line: line.number, key, bytes, result }
            };
            in_flight.spawn_local(trace::within(trace::current(), putting));
        }
    }

    async fn handle_completion(
        &mut self,
        keys: &mut HashSet<Bytes>,
        completion: Result<PutCompletion, JoinError>,
    ) -> Result<(), Failure> {
        let PutCompletion { line, key, bytes, result } =
            completion.map_err(|error| Failure::failed(format!("a put failed: {error}")))?;
        keys.remove(&key);
        match result {
            Ok(()) => {
                self.summary.loaded += 1;
                self.summary.bytes += bytes as u64;
                self.progress.position(self.lines.position());
                self.progress.message(format!("{} records", self.summary.loaded));
                Ok(())
            }
            Err(ClientError::Invalid(why)) => self.bad_line(line, &why),
            Err(error) => {
                Err(self.cluster.explain(error).await.with_context(format!("line {line}")))
            }
        }
    }

    fn bad_line(&mut self, number: u64, why: &str) -> Result<(), Failure> {
        let line = format!("line {number} of {}: {why}", self.source());
        if self.command.on_error == OnError::Stop {
            return Err(
                Failure::failed(line).next("fix the line, or skip bad lines with --on-error skip")
            );
        }
        self.summary.skipped += 1;
        output::warn(format!("{line}; skipped"));
        Ok(())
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
        let ImportSummary { loaded, lines, .. } = self.summary;
        failure.message.push_str(&format!(
            "\n       loaded so far: {loaded} records from the first {lines} lines (loading them \
             again is harmless)"
        ));
        failure
    }
}
