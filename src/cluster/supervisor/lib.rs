//! Supervisor of one cluster on one machine.
//!
//! The command that starts a cluster ends, but the cluster needs a process that stays. The
//! supervisor restarts nodes that crash, distinguishes crashes from requested kills, and removes
//! all processes, sockets and ports when the cluster goes down.
//!
//! # Design
//!
//! - Each cluster has one supervisor, which holds a lock on the cluster's directory.
//! - Nodes do not depend on the supervisor. If it dies, they keep running, and the next supervisor
//!   adopts them. So only control requests pass through it: no pipes, logs or data.
//! - Processes are identified by boot, pid and start time, because pids are reused.
//! - Decisions are made by a state machine without a clock or processes
//!   ([`kvraft_host::process::lifecycle`]). The code that carries them out is thin.
//! - Actions are recorded in the history ([`events`]).
//! - Taking a cluster down ends with a check for leftover processes, sockets, ports and locks
//!   ([`leak_check`]).
//!
//! # Reading order
//!
//! Start with `daemon`, which shows the parts, and with [`state`]. `run` is the supervisor's main
//! function. [`launch`] starts a supervisor and connects to it. [`remote`] watches a cluster on
//! other machines. [`engine`] holds all that differs if the nodes run a real etcd.

mod admin_client;
pub mod backup;
mod byzantine;
mod certificate_copy;
pub mod certificate_set;
mod chaos;
mod cluster;
pub mod cluster_processes;
pub mod consent;
pub mod console;
mod daemon;
pub mod diagnosis;
mod directory_lock;
mod directory_watch;
pub mod engine;
pub mod events;
pub mod failure;
mod fault_distribution;
mod fault_ledger;
mod file_damage;
pub mod fork;
mod health_events;
pub mod kube_apiserver;
pub mod launch;
mod launcher;
mod leadership;
pub mod leak_check;
mod membership;
mod metrics;
pub mod monitoring;
mod named_clients;
mod node_actions;
mod nodes;
mod observation;
pub mod offline_log;
pub mod poll_interval;
mod process_faults;
mod progress;
mod protection;
pub mod recover;
mod refusal;
pub mod relay;
mod relay_process;
pub mod remote;
mod rescue;
pub mod rolling_restart;
mod run;
mod server;
pub mod settings_check;
mod slow_faults;
pub mod state;
mod status;
mod status_poll;
pub mod store_client;
#[cfg(test)]
mod tests;
mod throughput;
mod tls;

pub use directory_lock::SupervisorError;
pub use kvraft_host::process::guard::guard;
pub use run::{Options, SupervisorExit, run};
