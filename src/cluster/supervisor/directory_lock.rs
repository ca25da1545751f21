//! The lock on a cluster's directory, and the errors that keep a supervisor from running.

use std::fs::File;
use std::io;
use std::path::PathBuf;

use fs2::FileExt;

use crate::console::TokenError;
use crate::state::StateError;
use kvraft_config::{ClusterDirectory, ConfigError, LayoutError, LockedFile};
use kvraft_host::observe::{HttpError, MetricError};
use kvraft_host::process::spawn::ProgramNotFound;
use kvraft_rpc::TransportError;

/// Error that prevents a supervisor from running.
#[derive(Debug, thiserror::Error)]
pub enum SupervisorError {
    #[error("another supervisor is running in {}", directory.display())]
    AlreadyRunning { directory: PathBuf },
    #[error("there is no cluster in {}: create one with `kvctl cluster up`", directory.display())]
    NoCluster { directory: PathBuf },
    #[error(transparent)]
    Copied(#[from] kvraft_config::in_use::CopiedInUse),
    #[error(transparent)]
    Layout(#[from] LayoutError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Program(#[from] ProgramNotFound),
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(transparent)]
    Metric(#[from] MetricError),
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error("cannot {what}: {source}")]
    Io { what: String, source: io::Error },
}

pub(super) fn failed(what: impl Into<String>) -> impl FnOnce(io::Error) -> SupervisorError {
    let what = what.into();
    move |source| SupervisorError::Io { what, source }
}

/// Locks the cluster's directory.
pub(super) fn lock(directory: &ClusterDirectory) -> Result<LockedFile, SupervisorError> {
    let path = directory.path();
    let file = File::open(path).map_err(failed(format!("open {}", path.display())))?;
    // Called by path: the standard library has a method of the same name with different errors.
    match FileExt::try_lock_exclusive(&file) {
        Ok(()) => Ok(LockedFile(file)),
        Err(error) if error.kind() == fs2::lock_contended_error().kind() => {
            Err(SupervisorError::AlreadyRunning { directory: path.to_owned() })
        }
        Err(error) => Err(failed(format!("lock {}", path.display()))(error)),
    }
}
