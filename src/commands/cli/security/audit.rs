//! `kvctl audit`: merges the audit logs of the nodes. It reads their files, so it also works while
//! the cluster is down.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::{connection, units};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, Progress, Table};
use kvraft_grpc::access::{AuditLog, AuditRecord};
use kvraft_supervisor::engine::Feature;
use kvraft_text::advice::Command;
use kvraft_text::units::timestamp;
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Show who did what, from where, and whether it was allowed
///
/// While authentication is enabled, each node records the administration, logins, writes and
/// refusals that it handles. `[clients.audit]` in cluster.toml adds reads, and limits the files.
/// This command needs no login: --user selects the records of one user.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl audit
  kvctl audit --denied --since 1h
  kvctl audit --user alice -n 1000
  kvctl audit --admin -o json               who changed users, roles and members
  kvctl audit --data /var/lib/kvraft/data   on each host of a standalone cluster")]
pub struct Audit {
    /// Show only requests that were denied
    #[arg(long, conflicts_with = "admin")]
    pub denied: bool,
    /// Show only administration that was not denied
    #[arg(long)]
    pub admin: bool,
    /// Show only records of this age or less, such as 10m
    #[arg(long, value_name = "TIME", value_parser = units::parse_positive_duration)]
    pub since: Option<Duration>,
    /// Node whose records to show [default: all nodes]
    #[arg(long, value_name = "ID", value_parser = connection::parse_node)]
    pub node: Option<NodeId>,
    /// Directory of a standalone node on this machine, instead of a cluster
    #[arg(long, value_name = "DIR", conflicts_with = "node")]
    pub data: Option<PathBuf>,
    /// Number of most recent records to show
    #[arg(short = 'n', long, default_value_t = 50, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub lines: u32,
}

pub fn job(command: Audit) -> Job {
    if command.data.is_some() {
        return Job::new(Needs::NoCluster, command, async |global, command| run(global, &command));
    }
    Job::new(Needs::NodeFiles, command, async |global, command| run(global, &command))
        .with_feature(Feature::ReadableFiles, "audit")
}

fn run(global: &Global, command: &Audit) -> CommandResult {
    let files = files(global, command)?;
    let progress = Progress::count("reading the audit logs", files.len() as u64);
    let first = command.since.map_or(0, |age| unix_millis().saturating_sub(age.as_millis() as u64));
    let is_wanted = |record: &AuditRecord| {
        record.time >= first
            && (!command.denied || record.allowed == Some(false))
            && (global.login.user.is_none() || record.user == global.login.user)
    };
    let (mut newest, mut count) = (BTreeMap::new(), 0_u64);
    for (position, path) in files.iter().enumerate() {
        progress.position(position as u64);
        let damaged = read(path, |record| {
            if is_wanted(&record) {
                count += 1;
                newest.insert((record.time, record.index, count), record);
            }
            if newest.len() > command.lines as usize {
                newest.pop_first();
            }
        });
        match damaged {
            Ok(0) => {}
            Ok(lines) => output::warn(format!("{}: skipped {lines} damaged lines", path.display())),
            // The node has just rotated its files.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Failure::failed(format!("{}: {error}", path.display()))),
        }
    }
    drop(progress);
    match global.output {
        Format::Json => newest.values().try_for_each(output::json_line)?,
        Format::Name => newest.values().try_for_each(|record| output::verbatim(&record.action))?,
        Format::Table if files.is_empty() => {
            output::note("no records; nodes write them while authentication is enabled");
        }
        Format::Table if newest.is_empty() => output::note("no matching records"),
        Format::Table => print_table(newest.into_values())?,
    }
    Ok(0)
}

fn entries(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Returns the directories of the selected nodes.
fn node_directories(global: &Global, command: &Audit) -> Result<Vec<PathBuf>, Failure> {
    if let Some(data) = &command.data {
        let failed = |why| format!("{} is not a readable node directory: {why}", data.display());
        fs::metadata(data.join("host.json")).map_err(|error| Failure::failed(failed(error)))?;
        return Ok(vec![data.clone()]);
    }
    let directory = global.cluster().existing_directory().map_err(|failure| {
        failure.suggest("on the host of a standalone node", Command::kvctl("audit --data DIR"))
    })?;
    match command.node.map(|id| (id, directory.node(id).path().to_owned())) {
        None => Ok(entries(directory.nodes()).collect()),
        Some((_, path)) if path.exists() => Ok(vec![path]),
        Some((id, _)) => Err(Failure::usage(format!("there is no node {id}"))),
    }
}

/// Returns the current and the rotated files of the selected logs.
fn files(global: &Global, command: &Audit) -> Result<Vec<PathBuf>, Failure> {
    let nodes = node_directories(global, command)?;
    let logs: &[AuditLog] = if command.admin { &[AuditLog::Admin] } else { &AuditLog::ALL };
    let is_selected = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        logs.iter().any(|log| name.starts_with(log.file_name()))
    };
    let all = nodes.into_iter().flat_map(|node| entries(node.join(AuditLog::DIRECTORY)));
    Ok(all.filter(is_selected).collect())
}

/// Passes each record of a file to `take`. Returns the number of lines that are no records.
fn read(path: &Path, mut take: impl FnMut(AuditRecord)) -> io::Result<u64> {
    let (mut file, mut line, mut damaged) = (BufReader::new(File::open(path)?), Vec::new(), 0);
    // The node may still be writing a last line that has no end.
    while file.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
        match serde_json::from_slice(&line) {
            Ok(record) => take(record),
            Err(_) => damaged += u64::from(line.len() > 1),
        }
        line.clear();
    }
    Ok(damaged)
}

fn print_table(records: impl Iterator<Item = AuditRecord>) -> Result<(), Failure> {
    let mut table = Table::new(&["time", "node", "index", "user", "from", "action", "result"])
        .optional(&["index", "node", "from"]);
    for record in records {
        let result = match (record.allowed, record.error) {
            (_, None) => "allowed".to_owned(),
            (Some(true), Some(why)) => format!("allowed, failed: {why}"),
            (Some(false), Some(why)) => format!("denied: {why}"),
            (None, Some(why)) => format!("undecided: {why}"),
        };
        table.add_row([
            timestamp(record.time),
            record.node.to_string(),
            record.index.map_or("-".to_owned(), |index| index.to_string()),
            record.user.unwrap_or_else(|| "-".to_owned()),
            format!("{} {}", record.api, record.from),
            format!("{} {}", record.action, record.targets.join(" ")),
            result,
        ]);
    }
    table.print()
}
