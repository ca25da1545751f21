//! Relay between named clients and the nodes, which injects the [faults of
//! clients](kvraft_chaos::client).
//!
//! # The problem
//!
//! A program's worst bugs need a fault at one exact moment, such as after a commit and before its
//! response. A proxy that sees only bytes can hit that moment only by luck.
//!
//! # The rule
//!
//! Each client has one port for each node. The relay decodes the calls on it, and forwards them as
//! an ordinary gRPC client, so any server of etcd's API can be behind it.
//!
//! ```text
//!   client ─► port ─► link ──┬─ gRPC, JSON ─► calls ─┬─► unary ─┬─► upstream ─► node
//!                            │                       └─► watch ─┘       ▲
//!                            └─ native protocol, as bytes ──────────────┘
//! ```
//!
//! The relay is a process of its own, so connections and faults outlive the supervisor.

mod call;
mod calls;
mod client;
mod faults;
mod leases;
mod link;
mod port;
mod recorder;
mod server;
mod tls;
mod unary;
mod upstream;
mod watch;

pub use server::run;

const LOG_TARGET: &str = "kvraft::relay";
