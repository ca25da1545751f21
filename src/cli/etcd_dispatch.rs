//! Commands that differ on a cluster of this machine that runs a real etcd.

use super::cluster::Cluster;
use super::connection::local_etcd;
use super::etcd_cluster::EtcdCluster;
use super::failure::CommandResult;
use super::member::Member;
use super::snapshot::{Snapshot, save};
use super::{Command, Global, dispatch};
use kvraft_types::NodeId;

pub async fn run(global: &Global, command: Command) -> CommandResult {
    let unsupported = match command {
        Command::Cluster(Cluster::Fork(_)) => "cluster fork",
        Command::Cluster(Cluster::Recover(_)) => "cluster recover",
        Command::Cluster(Cluster::Tls(_)) => "cluster tls",
        Command::Audit(audit) if audit.data.is_none() => "audit",
        Command::Member(Member::Retain(_)) => "member retain",
        Command::Snapshot(Snapshot::Now(_)) => "snapshot now",
        Command::Snapshot(Snapshot::Save(command)) => return save_snapshot(global, command).await,
        other => return dispatch(global, other).await,
    };
    Err(local_etcd::unsupported(&format!("`kvctl {unsupported}`")))
}

async fn save_snapshot(global: &Global, mut command: save::Save) -> CommandResult {
    let client = local_etcd::client(global, command.node)?.with_login(global.login.get()?);
    if command.node.is_some() {
        command.node = client.status().await?.header.map(|header| NodeId(header.member_id));
    }
    save::run(global, Some(&EtcdCluster::new(global, &client)?), command).await
}
