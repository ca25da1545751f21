//! `kvctl snapshot convert`: writes a backup in etcd's format.

use std::fs::File;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::decryption::Decryption;
use super::save::{check_replacement, persist, refuse_to_overwrite, temp_file_beside};
use crate::Global;
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::common::units::short_size;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output;
use kvraft_handle::backup_file::{Contents, Source, Summary};
use kvraft_supervisor::backup::BackupInfo;
use kvraft_types::Revision;

/// Write a saved snapshot in etcd's format
///
/// `etcdutl snapshot status` and `restore` read the new file (`etcdctl` in etcd 3.4). An etcd
/// that starts from it has all keys and leases and continues at the same revision; earlier
/// revisions count as compacted. The input may also come from `etcdctl snapshot save`.
///
/// kvraft's users cannot be converted, so a backup with authentication needs --drop-auth.
///
/// A snapshot of etcd itself keeps its history, users and roles, so this command also decrypts one.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl snapshot save backup.snap
  kvctl snapshot convert backup.snap etcd.db
  etcdutl snapshot restore etcd.db --data-dir new.etcd")]
pub struct Convert {
    /// Snapshot written by `snapshot save`
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// New file for etcd, which is not encrypted
    #[arg(value_name = "ETCD-FILE")]
    pub to: PathBuf,
    /// Replace an existing snapshot of etcd
    #[arg(long)]
    pub force: bool,
    /// Convert a kvraft backup without its authentication
    #[arg(long)]
    drop_auth: bool,
    #[command(flatten)]
    pub decryption: Decryption,
}

/// JSON output of the command.
#[derive(Serialize)]
struct SnapshotConvertOutput<'a> {
    file: &'a Path,
    #[serde(flatten)]
    facts: ConversionSummary,
}

/// Facts of a converted snapshot.
#[derive(Serialize)]
struct ConversionSummary {
    bytes: u64,
    revision: Revision,
    keys: u64,
    leases: u64,
}

pub fn job(command: Convert) -> Job {
    Job::new(Needs::NoCluster, command, run)
}

async fn run(global: &Global, command: Convert) -> CommandResult {
    let path = command.to.as_path();
    refuse_to_overwrite(path, command.force)?;
    let write_failure = |error: std::io::Error| {
        Failure::failed(format!("cannot write {}: {error}", path.display()))
    };
    let source = command.decryption.open(&command.file).await?;
    let mut interrupt = Interrupt::new()?;
    // The file is deleted unless it gets its final name, even after Ctrl-C.
    let file = temp_file_beside(path)?;
    let output = file.as_file().try_clone().map_err(write_failure)?;
    let drops_auth = command.drop_auth;
    let work = move || convert(&source, output, drops_auth);
    let work = super::with_progress("converting the snapshot", work);
    let converted = tokio::select! {
        done = work => done?,
        () = interrupt.wait() => {
            let text = format!("interrupted: {} was not written", path.display());
            return Err(Failure::new(Exit::Interrupted, text));
        }
    };
    let facts = converted?.map_err(write_failure)?;
    check_replacement(&file, path, None)?;
    persist(file, path, command.force)?;
    let ConversionSummary { bytes, revision, keys, leases } = facts;
    let text = format!(
        "{}: {} with {keys} keys and {leases} leases at revision {revision}",
        path.display(),
        short_size(bytes)
    );
    global.report(&SnapshotConvertOutput { file: path, facts }, path.display(), text)
}

/// Reads `source` and writes it in etcd's format. The inner error is that of the
/// output.
fn convert(
    source: &Source,
    mut output: File,
    drops_auth: bool,
) -> Result<std::io::Result<ConversionSummary>, Failure> {
    let contents = Contents::load(source)?;
    contents.summary.caveat().into_iter().for_each(output::warn);
    contents.summary.check_conversion(drops_auth)?.into_iter().for_each(output::warn);
    let written = contents
        .write_for_etcd(source, &mut output)
        .and_then(|bytes| output.sync_all().map(|()| bytes));
    let Summary { info: BackupInfo { revision, keys, .. }, leases, .. } = contents.summary;
    Ok(written.map(|bytes| ConversionSummary { bytes, revision, keys, leases }))
}
