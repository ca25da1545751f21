//! RPC between processes: transport, connections, and the conversion of messages.
//!
//! # The problem
//!
//! Nodes, clients, the supervisor and `kvctl` speak Cap'n Proto to each other over Unix sockets or
//! TCP. All of them need the same functions and the same precautions, which this module provides:
//!
//! - `transport`: [`listen`] and [`connect`] for an [`Address`](kvraft_config::Address);
//! - `socket`: a [`Socket`] adds [TLS](kvraft_net::tls) to a stream;
//! - `connection`: [`Connection`] drives one connection over a stream, [`Server`] accepts many;
//! - `client_messages`: conversion of `schema/client.capnp` from and to Rust types.
//!
//! # What can go wrong
//!
//! - *The other side sends garbage.* This ends its connection and nothing else, with one line in
//!   the log, and with at most one such line every few seconds. Even a panic in the protocol
//!   library affects only that connection.
//! - *The other side never reads.* Cap'n Proto's queue of outgoing messages has no limit. A server
//!   stops reading from a connection whose answers are not taken, so the queue is limited by the
//!   requests that it has already admitted. A client must limit its own calls in flight and give
//!   each a deadline. A node also counts its clients' messages against its budget
//!   ([`ConnectionMemory`]).
//! - *Too many clients connect.* A [`Server`] has a limit on connections and closes those beyond
//!   it.
//! - *A killed process leaves a socket file behind.* The file is replaced if no process listens on
//!   it.
//!
//! # Threads
//!
//! Cap'n Proto's clients and servers are not `Send`. Everything here must run on one thread, on a
//! tokio `LocalSet` (or `LocalRuntime`).

mod client_memory;
pub mod client_messages;
mod connection;
mod delta;
mod dial;
mod kept_socket;
pub mod member_messages;
mod segment_table;
mod server;
mod socket;
mod transport;
mod unix;
mod until_idle;

pub use client_memory::ConnectionMemory;
pub use connection::{Connection, ConnectionDriver, Limits, open_counting, serve};
pub use dial::{dial, resolve};
pub use kept_socket::KeptSocket;
pub use server::{Server, ServerCounters, ServerOptions};
pub use socket::Socket;
pub use transport::{Listener, Stream, TransportError, connect, listen, listen_within};

#[cfg(test)]
mod tests;
