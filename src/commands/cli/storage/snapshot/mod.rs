//! `kvctl snapshot`: the whole state as of one log entry, in one file.

pub mod convert;
pub(super) mod decryption;
pub mod inspect;
pub mod now;
pub mod restore;
pub mod save;

use crate::common::job::Job;
use crate::failure::Failure;
use crate::output::Progress;

/// Subcommands of `kvctl snapshot`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl snapshot now                    on every node, so that it can compact its log
  kvctl snapshot save backup.snap       the whole state in one checksummed file
  kvctl snapshot inspect backup.snap
  kvctl snapshot restore backup.snap --name new -n 3
  kvctl snapshot convert backup.snap etcd.db     convert to etcd's format")]
pub enum Snapshot {
    Now(now::Now),
    Save(save::Save),
    Inspect(inspect::Inspect),
    Restore(restore::Restore),
    Convert(convert::Convert),
}

pub fn job(command: Snapshot) -> Job {
    match command {
        Snapshot::Now(command) => now::job(command),
        Snapshot::Save(command) => save::job(command),
        Snapshot::Inspect(command) => inspect::job(command),
        Snapshot::Restore(command) => restore::job(command),
        Snapshot::Convert(command) => convert::job(command),
    }
}

/// Does `work` on another thread, so that this one can show progress and notice signals.
pub(super) async fn with_progress<T: Send + 'static>(
    what: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let _progress = Progress::spinner(what);
    tokio::task::spawn_blocking(work).await.map_err(|error| Failure::failed(error.to_string()))
}
