//! kvctl's commands for ranges, history and transactions, and those that use etcd's API, with its
//! client.
//!
//! The tests of etcd's API run against kvraft nodes and against a real etcd, which implements all
//! of it and knows nothing of kvraft. `make test-system` fetches one.

mod client;
mod commands;
mod disasters;
mod doctor;
mod engine;
mod env;
mod known_faults;
mod native;
mod process;
mod proxy;
mod real_etcd;
mod server;
mod snapshots;
mod watching;

pub use known_faults::diverge;

/// Runs a future on a single thread, as kvctl and the nodes do, with what the client needs.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, future)
}
