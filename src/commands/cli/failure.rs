//! The results of commands, and what kvctl adds to a [`Failure`] when a command has ended.

pub mod explanation;
mod request;
mod silent_supervisor;

pub use kvraft_supervisor::failure::{Cause, Exit, Failure};

/// Result of a command: the exit code of a success (almost always 0), or the failure.
pub type CommandResult = Result<u8, Failure>;
