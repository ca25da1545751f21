//! TLS and encrypted backups on real clusters, tried with kvctl, etcdctl, curl and OpenSSL.

#[path = "../kvctl_home/mod.rs"]
mod kvctl_home;
mod tls_cluster;

mod authority;
mod backups;
mod bad_input;
mod clients;
mod peers;
mod rotation;
mod switch;
