//! The asynchronous shell around a [`Replica`](kvraft_replica::Replica): sockets, clock,
//! threads.
//!
//! # The problem
//!
//! All decisions are made by the deterministic layers below. This layer gives them the time, the
//! data from the sockets and the results of the disk, and carries out their outputs. It must be
//! fast, and no outside input may harm the node.
//!
//! # The threads
//!
//! ```text
//!  client threads (none or more)        the replica's thread                 the disk's thread
//! ┌─────────────────────────────┐      ┌───────────────────────────────┐    ┌─────────────────┐
//! │ TLS, HTTP/2, JSON, protobuf │writes│                               │    │                 │
//! │ etcd's services ────────────┼─────►│ in flight ─► inbox ─► event ──┼───►│ write and sync  │
//! │   ▲          ▲   ◄──────────┼──────┼─ replies ◄──── ▲ ──── loop ◄──┼────┤ the log         │
//! │ queries    watches          │      │                │       │ │    │    └─────────────────┘
//! │   └─ copy of the state ◄────┼──────┼─ after each turn ◄─────┘ ▼    │
//! └──────────────▲──────────────┘      │ servers ───────┘   send queues│
//!                │                     └────▲─────────────────────┼────┘
//!          etcd's clients                   │                     ▼
//!                            peers, native clients, operators   peers
//! ```
//!
//! Consensus has a single state, and Cap'n Proto requires a single thread. So both run on the
//! replica's thread, and exchange plain values instead of using locks. The disk has a thread of its
//! own, because a sync blocks. Client threads (`client_threads`) take the work for etcd's clients,
//! and exchange requests and replies with the replica's thread in batches. Without them, the same
//! services run on the replica's thread. A step that cannot be divided, such as a large sort, runs
//! on a temporary thread, so that it delays neither heartbeats nor other connections.
//!
//! [`event_loop`] explains how work is batched. [`send_queue`] and [`in_flight`] describe the
//! limits for waiting data, and [`peer_server`] and [`client_server`] the input that is refused on
//! arrival.
//!
//! # How a node exits
//!
//! - *On request* (SIGTERM, SIGINT, `shutdown`): the node refuses new requests, answers those in
//!   flight, and makes its log durable. Exit code 0.
//! - *After a disk failure, or a panic in any thread*: the node stops at once and writes the reason
//!   to `node.log`. Exit code 1. Continuing could break a guarantee, and the other nodes continue
//!   without it.
//! - *After another program has disturbed its log or its directory*: the node stops serving, and
//!   writes its data again from memory (`file_watch`). Exit code 1, so that it is started again.
//! - *With an unusable log*: exit code 78, and a supervisor does not restart the node.

mod admin_log;
pub mod admin_metrics;
pub mod admin_requests;
mod audit_files;
mod auth_metrics;
mod client_memory;
pub mod client_metrics;
mod client_probe;
pub mod client_server;
mod client_threads;
pub mod clock;
mod condition;
mod connection_limit;
mod control_server;
mod core_choice;
mod entry;
mod error;
pub mod etcd_metrics;
mod etcd_port;
pub mod event_loop;
pub mod faults;
mod file_watch;
mod health_metrics;
mod hold;
mod host_metrics;
mod hosting;
pub mod in_flight;
pub mod inbox;
mod init;
mod keys;
#[cfg(feature = "museum")]
mod known_bug;
pub mod link_metrics;
mod log_file;
pub mod metrics;
mod node_parts;
mod outbox;
mod panic_report;
pub mod peer;
pub mod peer_server;
pub mod peers;
mod probe;
pub mod recorder;
mod replica_link;
#[cfg(feature = "otel")]
pub mod request_tracing;
mod rotating_file;
mod run;
mod run_options;
mod saved_faults;
mod scheduling;
pub mod send_queue;
pub mod sender;
mod servers;
pub mod shutdown;
pub mod snapshot_file;
pub mod standalone;
mod start_record;
pub mod state_change_log;
pub mod status;
mod timeout_metrics;
mod tls;
pub mod watch_metrics;

pub use client_memory::MIN_CLIENT_MEMORY;
pub use entry::run;
pub use error::{EXIT_CONFIGURATION, NodeError};
pub use init::{init, join};
pub use kvraft_host::node_files::{DirectoryLock, LockError};
pub use log_file::LogFile;
pub use run_options::RunOptions;
pub use start_record::{LostLog, StartRecord};

#[cfg(test)]
mod tests;
