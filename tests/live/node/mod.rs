//! Real `kvnode` processes, tested through their sockets.

mod batches;
mod failover;
mod lifecycle;
mod malformed_input;
mod refusals;
pub mod support;
