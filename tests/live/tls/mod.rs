//! TLS and encrypted backups on real clusters, tried with kvctl, etcdctl, curl and OpenSSL.

pub mod tls_cluster;

mod authority;
mod backups;
mod bad_input;
mod clients;
mod peers;
mod rotation;
mod switch;
