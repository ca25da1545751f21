//! The manager of a cluster, through which commands reach the cluster as a whole.
//!
//! Usually that is a supervisor. An etcd that somebody else runs has none, so the commands that
//! work there use its own API.

use std::rc::Rc;

use super::cluster::{self, wait::Wait};
use super::connection::{self, local_etcd};
use super::doctor::{self, Doctor};
use super::etcd_cluster::{EtcdCluster, unsupported};
use super::failure::{CommandResult, Failure};
use super::leader::{self, Leader};
use super::member::{self, Member};
use super::snapshot::save::{self, Save};
use super::standalone::refusal;
use super::verify::{self, Verify};
use super::{Command, Global};
use crate::cluster::Cluster;
use crate::snapshot::Snapshot;
use kvraft_store_client::probe::Connected;
use kvraft_supervisor::engine::Feature;
use kvraft_supervisor::remote::Attachment;
use kvraft_types::NodeId;

pub enum Manager {
    Supervisor,
    EtcdApi(EtcdCluster),
}

impl Manager {
    /// Returns the manager of the store that has answered at the endpoints. Its supervisor, if it
    /// needs one, becomes part of `global`.
    pub fn of(global: &mut Global, store: Connected<Attachment>) -> Result<Manager, Failure> {
        match store {
            Connected::Kvraft(attachment) => {
                global.remote.attachment = Some(Rc::new(attachment));
                Ok(Manager::Supervisor)
            }
            Connected::Etcd(client) => {
                let etcd = EtcdCluster::new(global, &client)?;
                if global.remote.exec()?.is_some() {
                    return Err(unsupported("reaching the hosts through --ssh or --exec"));
                }
                Ok(Manager::EtcdApi(etcd))
            }
        }
    }

    /// Refuses a command that cannot work with this cluster.
    pub fn check(&self, global: &Global, command: &Command) -> Result<(), Failure> {
        match (self, required_feature(command)) {
            (Manager::EtcdApi(_), _) if !works_without_supervisor(command) => {
                Err(unsupported("this command"))
            }
            (Manager::Supervisor, _)
                if global.remote.attachment.is_some()
                    && matches!(command, Command::Member(Member::Add(_))) =>
            {
                Err(refusal::of_addition(global))
            }
            (Manager::Supervisor, Some((feature, name))) => {
                Ok(connection::engine(global).require(feature, &format!("`kvctl {name}`"))?)
            }
            _ => Ok(()),
        }
    }

    pub async fn status(&self, global: &Global, command: cluster::status::Status) -> CommandResult {
        match self {
            Manager::Supervisor => cluster::status::run(global, command).await,
            Manager::EtcdApi(etcd) => cluster::etcd::status(global, etcd).await,
        }
    }

    pub async fn wait(&self, global: &Global, command: Wait) -> CommandResult {
        match self {
            Manager::Supervisor => cluster::wait::run(global, command).await,
            Manager::EtcdApi(etcd) => cluster::etcd::wait(global, etcd, command).await,
        }
    }

    pub async fn member(&self, global: &Global, command: Member) -> CommandResult {
        match self {
            Manager::Supervisor => member::run(global, command).await,
            Manager::EtcdApi(etcd) => {
                let etcd = etcd.refuse_proxy("`kvctl member`").await?;
                member::etcd::run(global, etcd, command).await
            }
        }
    }

    pub async fn leader(&self, global: &Global, command: Leader) -> CommandResult {
        match self {
            Manager::Supervisor => leader::run(global, command).await,
            Manager::EtcdApi(etcd) => {
                let etcd = etcd.refuse_proxy("`kvctl leader`").await?;
                leader::run_on_etcd(global, etcd, command).await
            }
        }
    }

    pub async fn save(&self, global: &Global, mut command: Save) -> CommandResult {
        match self {
            Manager::Supervisor if local_etcd::is_named(global) => {
                let client = local_etcd::client(global, command.node)?;
                let client = client.with_login(global.login.get()?);
                if command.node.is_some() {
                    // etcd knows the node by another ID.
                    command.node = client.status().await?.header.map(|it| NodeId(it.member_id));
                }
                save::run(global, Some(&EtcdCluster::new(global, &client)?), command).await
            }
            Manager::Supervisor => save::run(global, None, command).await,
            Manager::EtcdApi(etcd) => {
                if !command.may_be_behind() {
                    etcd.catch_up_behind_proxy(command.timeout).await?;
                }
                save::run(global, Some(etcd), command).await
            }
        }
    }

    pub async fn verify(&self, global: &Global, command: Verify) -> CommandResult {
        match self {
            Manager::Supervisor => verify::run(global, command).await,
            Manager::EtcdApi(etcd) => {
                let etcd = etcd.refuse_proxy("`kvctl verify`").await?;
                verify::etcd::run(global, etcd, command).await
            }
        }
    }

    pub async fn doctor(&self, global: &Global, command: &Doctor) -> CommandResult {
        match self {
            Manager::Supervisor => doctor::run(global, command).await,
            Manager::EtcdApi(etcd) => doctor::endpoints::run_on_etcd(global, etcd).await,
        }
    }
}

/// Returns the feature that a command needs, with the command's name.
fn required_feature(command: &Command) -> Option<(Feature, &'static str)> {
    Some(match command {
        Command::Cluster(Cluster::Fork(_)) => (Feature::Fork, "cluster fork"),
        Command::Cluster(Cluster::Tls(_)) => (Feature::Tls, "cluster tls"),
        Command::Audit(audit) if audit.data.is_none() => (Feature::ReadableFiles, "audit"),
        Command::Member(Member::Retain(_)) => (Feature::MemberRetain, "member retain"),
        Command::Snapshot(Snapshot::Now(_)) => (Feature::SnapshotOnRequest, "snapshot now"),
        _ => return None,
    })
}

fn works_without_supervisor(command: &Command) -> bool {
    matches!(
        command,
        Command::Cluster(Cluster::Status(_) | Cluster::Wait(_))
            | Command::Member(_)
            | Command::Leader(_)
            | Command::Snapshot(Snapshot::Save(_))
            | Command::Verify(_)
            | Command::Doctor(_)
    )
}
