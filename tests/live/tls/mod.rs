//! TLS on real clusters, tried with kvctl, etcdctl, curl and OpenSSL. The scripts
//! `tests/scripts/security/tls_*.txt` cover what needs only commands.

mod bad_input;
mod certificates;
mod clients;
mod rotation;
mod switch;
