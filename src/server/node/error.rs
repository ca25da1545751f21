//! Errors that keep a node from starting, or stop it.

use std::io;
use std::path::PathBuf;

use kvraft_host::node_files::LockError;
use kvraft_host::observe::{HttpError, MetricError};
use kvraft_replica::Fatal;
use kvraft_rpc::TransportError;
use kvraft_storage::{DiskError, LogError};

/// Exit code for configuration errors, BSD's EX_CONFIG. A supervisor need not restart the node.
pub const EXIT_CONFIGURATION: u8 = 78;

/// Reason why a node cannot start or continue.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error("cannot write the log file {}: {source}", path.display())]
    LogFile { path: PathBuf, source: io::Error },
    /// The log on disk cannot be used.
    #[error("{}: {source}{}", directory.display(), remedy(source))]
    Log { directory: PathBuf, source: LogError },
    #[error("{0}")]
    Disk(#[from] DiskError),
    #[error("node {node} is not one of the members listed in {}", file.display())]
    NotAMember { node: kvraft_types::NodeId, file: PathBuf },
    #[error(transparent)]
    Faults(#[from] super::faults::FaultsError),
    #[error(transparent)]
    Listen(#[from] TransportError),
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(transparent)]
    Metric(#[from] MetricError),
    #[error("the operating system refused a resource that the node needs: {0}")]
    System(#[from] io::Error),
    #[error(transparent)]
    Fatal(#[from] Fatal),
    #[error("an invariant is broken, so the node cannot continue safely: {0}")]
    Panicked(String),
    #[cfg(feature = "museum")]
    #[error("{0}")]
    Museum(String),
}

fn remedy(error: &LogError) -> &'static str {
    match error {
        LogError::Corrupt { .. } | LogError::MissingSegment { .. } => {
            "; no peer can repair this, so the node refuses the log instead of truncating it: put \
             the file back, replace the member or restore a backup \
             (`kvctl help runbook corruption`)"
        }
        _ => "",
    }
}

impl NodeError {
    /// Returns the exit code of the process.
    pub fn exit_code(&self) -> u8 {
        match self {
            // Another attempt cannot succeed before an operator has acted.
            NodeError::NotAMember { .. } | NodeError::Faults(_) => EXIT_CONFIGURATION,
            NodeError::Listen(error) if error.source.kind() == io::ErrorKind::InvalidData => {
                EXIT_CONFIGURATION
            }
            NodeError::Log { source, .. } | NodeError::Fatal(Fatal::Log(source)) => match source {
                LogError::Disk(_) => 1,
                _ => EXIT_CONFIGURATION,
            },
            // Another start with the same data would end in the same way.
            NodeError::Fatal(Fatal::Outgrown { .. } | Fatal::Diverged { .. }) => EXIT_CONFIGURATION,
            #[cfg(feature = "museum")]
            NodeError::Museum(_) => EXIT_CONFIGURATION,
            _ => 1,
        }
    }
}
