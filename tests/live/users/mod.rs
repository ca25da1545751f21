//! Users, tokens, limits and the audit log on real clusters. `tests/live/etcd/auth` compares the
//! rights themselves with etcd's, and `tests/scripts/security/users_*.txt` has the transcripts.

mod audit;
mod commands;
mod known_bugs;
mod limits;
mod local_users;
mod logins;
mod replicas;
mod tokens;
