//! etcd's API, version 3, over gRPC.
//!
//! # The problem
//! Many programs use etcd. A kvraft cluster must be able to replace etcd without a change to these
//! programs, so it returns the same messages, error texts and numbers.
//!
//! # The rule
//! `schema/etcd` specifies everything that a client sees: the messages in `.proto` files, and the
//! server's answers in its `README.md`. This module only translates. A request becomes a
//! [`Command`](kvraft_kv::Command) or a [`Query`](kvraft_kv::Query) and takes the
//! same path as any other client's request, so a follower forwards requests that only the leader
//! can serve.
//!
//! ```text
//!   client ── HTTP/2 ──► server ───────────► routes ──► kv, watch, lease, … ──► backend (the node)
//!          ── HTTP/1.1 ──► │ ──► gateway ──► │           ▲  convert, status, header
//!                                            └── lock, election (waiter_queue, key_watcher)
//! ```
//!
//! Messages are the generated types of `pb`; the gateway converts them from and to JSON. Expensive
//! queries of `kv` run on a thread of their own (`query_offload`).
//!
//! # Why not generated servers
//! A connection stays on one thread, so the services share their data through `Rc`, without locks.
//! Generated services require futures that can move between threads. The lower layers of tonic have
//! no such requirement; only the table of methods (`routes.rs`) is written by hand.

pub mod access;
mod admission;
mod applied;
mod auth;
pub mod backend;
pub(crate) mod call;
mod call_metrics;
mod client_socket;
mod cluster;
pub(crate) mod convert;
pub mod copy_backend;
pub mod direct;
mod election;
pub mod etcd_snapshot;
mod frames;
mod gateway;
mod header;
mod health;
mod key_watcher;
mod kv;
mod lease;
mod list_item;
mod lock;
mod maintenance;
mod member;
mod method_kind;
mod preface;
pub mod proxy;
mod query_offload;
pub mod read_batcher;
mod reflection;
pub mod replica_copy;
mod request_body;
mod response;
mod routes;
mod server;
pub mod snapshot;
mod stall_detector;
mod startup_grace;
pub(crate) mod status;
#[cfg(test)]
mod stub_backend;
mod txn_size;
mod unvectored;
mod waiter_queue;
pub mod watch;
mod write_batcher;

pub use backend::SnapshotBytes;
pub use backend::{Backend, Identity};
pub use call::TIMEOUT as CALL_TIMEOUT;
pub use call_metrics::CallMetrics;
pub use gateway::MetricsPage;
pub use maintenance::ETCD_VERSION;
pub use server::{Accepted, GrpcLimits, NativeServer, Server, ThreadParts};
pub use unvectored::Unvectored;
