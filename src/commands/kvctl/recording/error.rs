//! Reasons why a replay has no result.

use std::io;
use std::path::PathBuf;

use kvraft_replica::record::Unreadable;

#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("cannot read {}: {error}", path.display())]
    Read { path: PathBuf, error: io::Error },
    #[error("there is no recording in {}", directory.display())]
    NoRecording { directory: PathBuf },
    /// This program can read none of the files, of which `path` is the newest.
    #[error("cannot replay {}: {why}", path.display())]
    Unreadable { path: PathBuf, why: Unreadable },
    #[error("the time window ends before it begins")]
    ReversedWindow,
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    #[error("the replay itself failed")]
    Panicked,
}
