//! Users, tokens, limits and the audit log on real clusters. `tests/live/etcd/auth` compares the
//! rights themselves with etcd's.

pub mod user_cluster;

mod audit;
mod commands;
mod known_bugs;
mod limits;
mod metrics;
mod replicas;
mod tokens;
