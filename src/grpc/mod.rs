//! etcd's API, version 3, over gRPC.
//!
//! # The problem
//! Many programs use etcd. A kvraft cluster must be able to replace etcd without a change to these
//! programs, so it returns the same messages, error texts and numbers.
//!
//! # The rule
//! `schema/etcd` specifies everything that a client sees: the messages in `.proto` files, and the
//! server's answers in its `README.md`. This module only translates. A request becomes a
//! [`Command`](crate::kv::Command) or a [`Query`](crate::kv::Query) and takes the same path as any
//! other client's request, so a follower forwards requests that only the leader can serve.
//!
//! ```text
//!   client ── HTTP/2 ──► server ───────────► routes ──► kv, watch, lease, … ──► backend (the node)
//!          ── HTTP/1.1 ──► │ ──► gateway ──► │           ▲  convert, status, header
//!                                            └── lock, election (waiter_queue, key_watcher)
//! ```
//!
//! Messages are the generated types of `pb`; the gateway converts them from and to JSON. Expensive
//! queries of `kv` run on a thread of their own (`large`).
//!
//! # Why not generated servers
//! A node is single-threaded. Generated services require futures that can move between threads, so
//! every request would have to be passed to the node's thread and back. The lower layers of tonic
//! have no such requirement; only the table of methods (`routes.rs`) is written by hand.
//!
//! # Not implemented
//! Users and roles: see `auth.rs`.

mod auth;
mod backend;
mod bolt;
mod bounds;
mod call;
mod cluster;
mod convert;
mod election;
pub mod etcd_database;
mod frames;
mod gateway;
mod gather;
mod header;
mod health;
#[cfg(test)]
mod idle;
mod kv;
mod large;
mod lease;
mod lock;
mod maintenance;
mod member;
mod message;
mod meter;
mod metered;
mod observing;
pub mod pb;
mod range_stream;
mod reflection;
mod routes;
mod server;
pub mod snapshot;
mod status;
mod taking;
mod turns;
pub mod watch;
mod youth;

pub use backend::{Backend, Backends, Identity};
pub use gateway::MetricsPage;
pub use gather::Gather;
pub use maintenance::ETCD_VERSION;
pub use meter::{CODES, Meter, Method};
pub use server::{GrpcLimits, Server};
pub use snapshot::SnapshotBytes;
