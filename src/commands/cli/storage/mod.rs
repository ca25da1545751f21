//! Commands for backups, bulk data and the files of a node.

pub mod compact;
pub mod defrag;
pub mod du;
pub mod export;
pub mod import;
pub mod log;
pub mod revision_bump;
pub mod snapshot;
