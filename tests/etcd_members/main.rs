//! Membership, maintenance and the rest of etcd's API on running clusters, including etcd's error
//! messages.

#[path = "../etcd_client/mod.rs"]
mod etcd_client;
#[path = "../kvctl_home/mod.rs"]
mod kvctl_home;

mod client;
mod etcdctl;
mod maintenance;
mod members;
mod peer_urls;
mod snapshot;
