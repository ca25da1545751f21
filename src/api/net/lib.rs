//! Connections, below any protocol: who is at the other end, and how much it may use.
//!
//! The [`http_client`] makes single requests over such connections.

pub mod carry;
pub mod connection_limit;
pub mod http_client;
pub mod local_users;
#[warn(missing_docs)]
pub mod login;
pub mod memory_budget;
pub mod pacer;
pub mod rate_limit;
pub mod resolver;
pub mod runtime;
pub mod socket_owner;
pub mod stall_timer;
pub mod sync;
pub mod tls;
pub mod trace;
