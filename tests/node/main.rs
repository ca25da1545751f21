//! Real `kvnode` processes, tested through their sockets.

mod cluster;
mod life;
mod refusals;
mod rubbish;
