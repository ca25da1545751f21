//! The token that a command has lent to the sidecars, which have no login of their own.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;

use kvraft_config::etcd::TOKEN_FILE_PREFIX;

/// Returns the token of a command that still runs. One that was killed has left its file unlocked.
pub fn lent_token(cluster_directory: &Path) -> Option<String> {
    let entries = fs::read_dir(cluster_directory).ok()?.flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(TOKEN_FILE_PREFIX))
        .filter_map(|entry| File::open(entry.path()).ok())
        .filter(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
        .find_map(|file| io::read_to_string(file).ok())
}
