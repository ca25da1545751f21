//! Real `kvnode` processes, tested through their sockets.

mod batches;
mod cluster;
mod failover;
mod lifecycle;
mod malformed_input;
mod refusals;
