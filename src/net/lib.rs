//! Connections, below any protocol: who is at the other end, and how much it may use.

pub mod carry;
pub mod connection_limit;
pub mod login;
pub mod rate_limit;
pub mod resolver;
pub mod tls;
pub mod trace;
