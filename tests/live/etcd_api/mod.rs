//! Calls etcd's API on real clusters.

mod kv;
mod lease;
mod many_watchers;
mod reads;
mod request_limits;
mod watch;
