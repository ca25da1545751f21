//! Comparison with a real etcd: the same requests must get the same answers.
//!
//! `schema/etcd/README.md` documents behaviour observed on an etcd; these tests check it again.
//! They use Debian's etcd (`apt-get install etcd-server etcd-client`), and start and stop it
//! themselves.

mod auth;
mod check;
mod cluster_pair;
mod differential;
mod etcdctl;
pub mod reference;
mod txn;
