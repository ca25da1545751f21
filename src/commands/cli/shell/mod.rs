//! Commands that tell a shell about kvctl and its cluster.

pub mod env;
pub mod version;
