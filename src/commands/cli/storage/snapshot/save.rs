//! `kvctl snapshot save`: writes a backup to one file.
//!
//! The snapshot goes to a temporary file in the same directory, which gets its final name only
//! after all checksums match and the data is on disk.

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;
use tempfile::NamedTempFile;
use tokio::time::Instant;

use crate::Global;
use crate::common::connection;
use crate::common::health;
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::common::units::{parse_positive_duration, short_duration, short_size};
use crate::failure::{CommandResult, Exit, Failure};
use crate::output;
use kvraft_control::SnapshotDescription;
use kvraft_handle::SupervisorView;
use kvraft_handle::backup::{Backup, BackupRequest, Fetched, unwritable};
use kvraft_handle::backup_file::{OlderBackups, may_replace, read_passphrase};
use kvraft_supervisor::diagnosis::Diagnosis;
use kvraft_types::{LogIndex, NodeId, Revision, Term};

/// Longer than an ordinary election.
const QUORUM_WARNING_DELAY: Duration = Duration::from_secs(3);

/// Save the whole state in one checksummed file
///
/// The file contains every write that was acknowledged before the command began. The cluster
/// continues to serve requests while a node takes the snapshot. The file gets its name only after
/// it is complete, verified and synced.
///
/// That needs a quorum. Without one, --stale saves what a survivor has, and --data the log of a
/// node on this machine, even a stopped one. Such a backup may lack acknowledged writes, and one
/// from a log may contain writes that were never acknowledged.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl snapshot save backup.snap
  kvctl snapshot save backup.snap --node 3 --force
  kvctl snapshot save backup.snap --passphrase-file secret.txt
  kvctl snapshot save etcd.db --endpoints etcd1     an etcd, in its own format
  kvctl snapshot save survivor.snap --stale         without a quorum
  kvctl snapshot restore backup.snap --name new")]
pub struct Save {
    /// File to write, or - for standard output
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Node that takes the snapshot [default: the leader, or any node that answers]
    #[arg(long, value_name = "ID", value_parser = connection::parse_node)]
    pub node: Option<NodeId>,
    /// Need no quorum: save what the most advanced node has, which may be behind
    #[arg(long, conflicts_with = "keep")]
    stale: bool,
    /// Save the log in this directory of a node on this machine, which may be behind
    #[arg(long, value_name = "DIR", conflicts_with_all = ["keep", "node"])]
    pub(crate) data: Option<PathBuf>,
    /// Replace an existing backup of the same cluster
    #[arg(long)]
    pub force: bool,
    /// Afterwards, keep only this cluster's newest N .snap files in the file's directory
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub keep: Option<u16>,
    /// Encrypt the snapshot with the passphrase in the first line of this file
    #[arg(long, value_name = "FILE")]
    pub passphrase_file: Option<PathBuf>,
    /// Time limit for taking the snapshot; copying it may take longer
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

impl Save {
    fn is_streamed(&self) -> bool {
        self.file == Path::new("-")
    }
}

/// JSON output of the command.
#[derive(Serialize)]
struct SnapshotSaveOutput {
    file: PathBuf,
    node: NodeId,
    index: LogIndex,
    term: Term,
    bytes: u64,
    revision: Revision,
    possibly_behind: bool,
    seconds: f64,
}

/// Says why the command waits, long before its time is over.
async fn warn_without_quorum(global: &Global) -> Infallible {
    tokio::time::sleep(QUORUM_WARNING_DELAY).await;
    if let SupervisorView::Report(status) = global.cluster().supervisor_view().await
        && !status.health.has_quorum()
    {
        health::warn(global, &Diagnosis::of(&status));
        output::hint("this command waits for a quorum; --stale saves one node's data without one");
    }
    std::future::pending().await
}

pub fn job(command: Save) -> Job {
    let needs = if command.data.is_some() { Needs::NoCluster } else { Needs::SUPERVISOR };
    Job::new(needs, command, run).also_on_any_etcd()
}

async fn run(global: &Global, command: Save) -> CommandResult {
    let request = BackupRequest {
        node: command.node,
        is_stale: command.stale,
        data: command.data.clone(),
        must_name_cluster: command.keep.is_some(),
        timeout: command.timeout,
    };
    let backup = global.cluster().backup(request).await?;
    let began = Instant::now();
    if !command.is_streamed() {
        refuse_to_overwrite(&command.file, command.force)?;
    } else if io::stdout().is_terminal() || command.keep.is_some() {
        return Err(Failure::usage("- needs a pipe or a redirection, and excludes --keep"));
    }
    let passphrase = command.passphrase_file.as_deref().map(read_passphrase).transpose()?;
    let mut interrupt = Interrupt::new()?;
    let needs_quorum = !command.stale && command.data.is_none();
    let printed = tokio::select! {
        saved = save(&backup, &command, passphrase.as_deref(), began) => saved?,
        never = warn_without_quorum(global), if needs_quorum => match never {},
        () = interrupt.wait() => {
            let text = format!("interrupted: {} was not written", command.file.display());
            return Err(Failure::new(Exit::Interrupted, text));
        }
    };
    if let Some(keep) = command.keep {
        delete_older(&command.file, keep.into(), passphrase.as_deref()).map_err(|error| {
            Failure::failed(format!("the snapshot is saved, but older ones remain: {error}"))
        })?;
    }
    if printed.possibly_behind {
        output::warn(format!(
            "the backup is possibly behind: no quorum has confirmed that node {} has every \
             acknowledged write after revision {}",
            printed.node, printed.revision
        ));
    }
    if command.is_streamed() {
        return Ok(0);
    }
    let SnapshotSaveOutput { file, node, index, term, .. } = &printed;
    let text = format!(
        "{}: {} of state as of entry {index} (term {term}), from node {node}, in {}{}",
        file.display(),
        short_size(printed.bytes),
        short_duration(began.elapsed()),
        if printed.possibly_behind { "; possibly behind" } else { "" }
    );
    global.report(&printed, file.display(), text)
}

pub(super) fn refuse_to_overwrite(path: &Path, force: bool) -> Result<(), Failure> {
    if path.exists() && !force {
        return Err(Failure::usage(format!("{} exists", path.display()))
            .next("name another file, or replace it with --force"));
    }
    Ok(())
}

/// Refuses to give `new` the name of another cluster's backup, or of a file of another kind.
pub(super) fn check_replacement(
    new: &NamedTempFile,
    path: &Path,
    passphrase: Option<&str>,
) -> Result<(), Failure> {
    if may_replace(new.path(), path, passphrase) {
        return Ok(());
    }
    let why = "is no backup of the same cluster, format and passphrase";
    Err(Failure::usage(format!("{} {why}, so it was not replaced", path.display()))
        .next("name another file, or delete that one first"))
}

async fn save(
    backup: &Backup<'_>,
    command: &Save,
    passphrase: Option<&str>,
    began: Instant,
) -> Result<SnapshotSaveOutput, Failure> {
    // Before contacting the cluster, check that the destination is writable.
    let file = (!command.is_streamed()).then(|| temp_file_beside(&command.file)).transpose()?;
    let sink = match &file {
        Some(file) => file.as_file().try_clone(),
        None => io::stdout().as_fd().try_clone_to_owned().map(File::from),
    };
    let sink = sink.map_err(unwritable)?;
    let Fetched { node, revision, snapshot } = backup.write(&sink, passphrase).await?;
    if let Some(file) = file {
        sink.sync_all().map_err(unwritable)?;
        check_replacement(&file, &command.file, passphrase)?;
        persist(file, &command.file, command.force)?;
    }
    let (file, seconds) = (command.file.clone(), began.elapsed().as_secs_f64());
    let SnapshotDescription { index, term, bytes } = snapshot;
    let possibly_behind = backup.may_be_behind();
    Ok(SnapshotSaveOutput { file, node, index, term, bytes, revision, possibly_behind, seconds })
}

fn delete_older(newest: &Path, keep: usize, passphrase: Option<&str>) -> io::Result<()> {
    let older = OlderBackups::beside(newest, passphrase)?;
    let foreign = older.foreign;
    if foreign > 0 {
        output::note(format!("files kept because their cluster or passphrase differs: {foreign}"));
    }
    older.delete(keep)
}

/// Creates a file in the same directory that only its owner can read. It is deleted unless it gets
/// its final name.
pub(crate) fn temp_file_beside(path: &Path) -> Result<NamedTempFile, Failure> {
    let directory = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let name = path
        .file_name()
        .ok_or_else(|| Failure::usage(format!("{} is not a valid file name", path.display())))?;
    let prefix = format!("{}.", name.to_string_lossy());
    let made = tempfile::Builder::new()
        .prefix(&prefix)
        .suffix(".tmp")
        .permissions(PermissionsExt::from_mode(0o600))
        .tempfile_in(directory);
    made.map_err(|error| {
        Failure::failed(format!("cannot write into {}: {error}", directory.display()))
    })
}

/// Gives the file its final name and makes that durable.
pub(crate) fn persist(file: NamedTempFile, path: &Path, force: bool) -> Result<(), Failure> {
    let kept = match force {
        true => file.persist(path),
        false => file.persist_noclobber(path),
    };
    if let Err(error) = kept {
        refuse_to_overwrite(path, force)?;
        return Err(Failure::failed(format!("cannot write {}: {}", path.display(), error.error)));
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let synced = File::open(directory.unwrap_or(Path::new("."))).and_then(|it| it.sync_all());
    synced.map_err(|error| {
        Failure::failed(format!("cannot make {} durable: {error}", path.display()))
    })
}
