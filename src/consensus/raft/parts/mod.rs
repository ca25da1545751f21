//! The parts of a server's state. Each owns its fields, and none knows the server.

pub mod applying;
pub mod checks;
pub mod disk_writes;
pub mod forwarded_reads;
pub mod pending_reads;
pub mod recovery;
pub mod snapshots;
pub mod transfer;
