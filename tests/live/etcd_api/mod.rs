//! Calls etcd's API on real clusters.

mod client_threads;
mod kv;
mod lease;
mod many_watchers;
mod reads;
mod request_limits;
mod watch;
