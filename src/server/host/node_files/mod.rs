//! A node's files outside its log, for the node and for the commands that read or replace them.

mod data_directory;
mod directory_lock;
pub mod ring;
pub mod sandbox;
pub mod spool;

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

pub use data_directory::{
    DataDirectory, DataError, FAULTS_FILE, LEDGER_FILE, MaintenanceLock, Membership,
};
pub use directory_lock::{DirectoryLock, LockError};

/// Creates a directory if it is missing. Never creates its parent: somebody has deleted that.
pub fn create_directory(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created,
    }
}
