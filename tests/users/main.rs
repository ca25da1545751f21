//! Users, tokens, limits and the audit log on real clusters. `tests/etcd/auth` compares the rights
//! themselves with etcd's.

#[path = "../etcd_client/mod.rs"]
mod etcd_client;
#[path = "../kvctl_home/mod.rs"]
mod kvctl_home;
#[path = "../prometheus_api/mod.rs"]
mod prometheus_api;
#[path = "../terminal/mod.rs"]
mod terminal;
#[path = "../tls/tls_cluster.rs"]
mod tls_cluster;
mod user_cluster;

mod audit;
mod commands;
mod known_bugs;
mod limits;
mod metrics;
mod replicas;
mod tokens;
