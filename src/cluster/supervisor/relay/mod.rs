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
//! Each client has one port for each node. The relay forwards requests and responses as they are,
//! in the client's protocol, and decodes a copy to find the moment. It makes up nothing but the
//! effect of a fault, and only one that the node could cause (`errors.rs`). So a client cannot tell
//! the relay from the node, whether that is kvraft or etcd.
//!
//! ```text
//!   client ─► port ─► link ─► downstream ─► dispatch, keep_alive, watch ─► upstream ─► node
//!                                 └─ native protocol, as bytes ───────────────┘
//! ```
//!
//! If Kubernetes' API server runs on the cluster, each client has one more port for it. There,
//! `kubernetes/` takes the place of `dispatch`.
//!
//! The relay is a process of its own, so connections and faults outlive the supervisor.

mod api_server;
mod body;
mod call_summary;
mod client;
mod dispatch;
mod downstream;
mod errors;
mod faults;
mod keep_alive;
mod known_tokens;
mod kubernetes;
mod leases;
mod link;
mod own_calls;
mod pending_call;
mod port;
mod range_stream;
mod recorder;
mod server;
mod shutdown;
mod socket_lines;
mod tls;
mod tokens;
mod upstream;
mod watch;
mod websocket;
mod wire;

pub use server::run;
