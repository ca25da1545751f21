//! Real `kvnode` processes, tested through their sockets.

mod cluster;
mod lifecycle;
mod malformed_input;
mod refusals;
