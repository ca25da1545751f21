//! Membership, maintenance and the rest of etcd's API on running clusters, including etcd's error
//! messages.

mod client;
mod maintenance;
mod members;
mod peer_urls;
mod removal;
mod slow_links;
mod snapshot;
