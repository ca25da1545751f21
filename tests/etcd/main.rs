//! Comparison with a real etcd: the same requests must get the same answers.
//!
//! `schema/etcd/README.md` documents behaviour observed on an etcd; these tests check it again.
//! They use Debian's etcd (`apt-get install etcd-server etcd-client`), and start and stop it
//! themselves.

#[path = "../etcd_client/mod.rs"]
mod etcd_client;
#[path = "../kvctl_home/mod.rs"]
mod kvctl_home;

mod auth;
mod check;
mod cluster_pair;
mod differential;
mod etcdctl;
mod reference;
mod txn;
