//! Commands on a cluster of this machine that runs a real etcd.

use super::cluster::Cluster;
use super::failure::Failure;
use super::member::Member;
use super::snapshot::Snapshot;
use super::{Command, Global, connection};

/// Returns the name of a command that needs kvraft's own nodes or files.
fn unsupported(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::Cluster(Cluster::Fork(_)) => "cluster fork",
        Command::Cluster(Cluster::Recover(_)) => "cluster recover",
        Command::Cluster(Cluster::Tls(_)) => "cluster tls",
        Command::Member(Member::Retain(_)) => "member retain",
        Command::Snapshot(Snapshot::Now(_)) => "snapshot now",
        Command::Audit(_) => "audit",
        _ => return None,
    })
}

pub fn check(global: &Global, command: &Command) -> Result<(), Failure> {
    let refuse = |name| connection::refuse_on_local_etcd(global, &format!("`kvctl {name}`"));
    unsupported(command).map_or(Ok(()), refuse)
}
