//! Calls etcd's API on real clusters.

#[path = "../etcd_client/mod.rs"]
mod etcd_client;
#[path = "../kvctl_home/mod.rs"]
mod kvctl_home;

mod kv;
mod lease;
mod many_watchers;
mod reads;
mod watch;
