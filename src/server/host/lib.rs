//! A program's files, child processes, certificates and telemetry, for all three programs.

pub mod ca;
pub mod discovery;
pub mod node_files;
pub mod observe;
pub mod process;
