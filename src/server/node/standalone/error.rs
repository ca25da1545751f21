//! Errors that keep a standalone node from starting, or stop it.

use std::io;

use crate::{EXIT_CONFIGURATION, NodeError};
use kvraft_host::node_files::DataError;

/// Reason why a standalone node cannot start or continue.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HostError {
    /// An operator must act before another start can succeed.
    #[error("{0}")]
    Refused(String),
    /// Another start may succeed once the machine has finished booting.
    #[error("{0}")]
    NotYet(String),
    #[error(transparent)]
    Data(#[from] DataError),
    #[error(transparent)]
    Node(#[from] NodeError),
}

impl HostError {
    /// Returns the exit code of the process.
    pub fn exit_code(&self) -> u8 {
        match self {
            HostError::Refused(_) | HostError::Data(DataError::Refused(_)) => EXIT_CONFIGURATION,
            HostError::NotYet(_) | HostError::Data(DataError::File { .. }) => 1,
            HostError::Node(error) => error.exit_code(),
        }
    }
}

impl From<io::Error> for HostError {
    fn from(error: io::Error) -> HostError {
        NodeError::System(error).into()
    }
}
