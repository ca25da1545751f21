//! `kvctl snapshot inspect`: verifies a snapshot file and shows its contents.

use std::fs::Metadata;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use serde::Serialize;

use super::decryption::Decryption;
use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::units::{short_size, timestamp};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, format_ids};
use kvraft_grpc::etcd_snapshot::EtcdFacts;
use kvraft_handle::backup_file::{Contents, Summary};
use kvraft_supervisor::backup::BackupInfo;

/// Verify a snapshot file and show its contents
///
/// Verifies every checksum, builds the state in memory and computes its hash. Accepts saved
/// snapshots of kvraft and of etcd, and the `.snap` files in a node's log directory. The file may
/// be compressed with gzip, or be a zip or tar archive with one snapshot.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl snapshot inspect backup.snap
  kvctl snapshot inspect backup.snap -o json | jq .revision")]
pub struct Inspect {
    /// Snapshot to inspect
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    #[command(flatten)]
    pub decryption: Decryption,
}

/// JSON output of the command.
#[derive(Serialize)]
struct SnapshotInspectOutput<'a> {
    file: &'a Path,
    modified_millis: Option<u64>,
    #[serde(flatten)]
    facts: &'a Summary,
}

pub fn job(command: Inspect) -> Job {
    Job::new(Needs::NoCluster, command, async |global, command| run(global, &command).await)
}

async fn run(global: &Global, command: &Inspect) -> CommandResult {
    let source = command.decryption.open(&command.file).await?;
    let load = move || Contents::load(&source).map(|contents| contents.summary);
    let facts = super::with_progress("checking the snapshot", load).await??;
    facts.caveat().into_iter().for_each(output::warn);
    let modified_millis = modified_millis(&command.file);
    match global.output {
        Format::Json => output::json(&SnapshotInspectOutput {
            file: &command.file,
            modified_millis,
            facts: &facts,
        })?,
        Format::Name => output::verbatim(command.file.display().to_string())?,
        Format::Table => print(&facts, modified_millis)?,
    }
    Ok(0)
}

/// A snapshot holds no date, so this returns that of its file. A pipe has none.
fn modified_millis(file: &Path) -> Option<u64> {
    let modified = std::fs::metadata(file).ok().filter(Metadata::is_file)?.modified().ok()?;
    modified.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()
}

fn print(summary: &Summary, modified_millis: Option<u64>) -> Result<(), Failure> {
    output::line(summary.to_string())?;
    match &summary.etcd {
        Some(etcd) => print_etcd(etcd)?,
        None => print_kvraft(&summary.info)?,
    }
    let auth = if summary.auth_enabled { "enabled" } else { "disabled" };
    output::line(format!("history     from revision {}", summary.compacted_revision.0.max(1)))?;
    output::line(format!("leases      {}", summary.leases))?;
    output::line(format!("users       {}; authentication is {auth}", summary.users))?;
    output::line(format!("roles       {}", summary.roles))?;
    output::line(format!("stored      {} of kvraft's quota", short_size(summary.stored_bytes)))?;
    let date = modified_millis.map(|millis| format!("file date   {}", timestamp(millis)));
    date.into_iter().try_for_each(output::line)
}

fn print_etcd(etcd: &EtcdFacts) -> Result<(), Failure> {
    if let Some(why) = &etcd.unsupported {
        output::warn(format!("kvraft cannot hold this state: {why}"));
    }
    let alarms = if etcd.alarms.is_empty() { "none".to_owned() } else { etcd.alarms.join(", ") };
    output::line(format!("version     {}", etcd.version.as_deref().unwrap_or("unknown")))?;
    if let Some(version) = &etcd.storage_version {
        output::line(format!("storage     {version}"))?;
    }
    output::line(format!("checksum    {}", if etcd.has_checksum { "matches" } else { "none" }))?;
    output::line(format!("alarms      {alarms}"))
}

fn print_kvraft(facts: &BackupInfo) -> Result<(), Failure> {
    output::line(format!("cluster     {}", facts.cluster))?;
    output::line(format!("voters      {}", format_ids(&facts.voters)))?;
    output::line(format!("learners    {}", format_ids(&facts.learners)))?;
    output::line(format!("sessions    {}", facts.sessions))?;
    output::line(format!("state hash  {}", facts.state_hash))?;
    output::line(format!("format      {}; all checksums match", facts.format_version))
}
