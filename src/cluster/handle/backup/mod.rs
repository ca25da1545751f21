//! Backups of a running cluster, or of one node's log.
//!
//! A backup contains every write that was acknowledged before it began:
//!
//! 1. The handle reads the revision of the cluster linearizably.
//! 2. A node takes a snapshot once it has applied that revision.
//! 3. The node delivers the snapshot in chunks, which are verified on the way.
//!
//! Step 1 needs a quorum. A stale backup leaves it out, and saves whatever one node has.

mod etcd;
mod from_log;
mod native;

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use super::etcd_cluster::EtcdCluster;
use super::{ClusterHandle, Kind, local_etcd};
use crate::backup_cipher::Sink;
use kvraft_control::SnapshotDescription;
use kvraft_supervisor::failure::{Exit, Failure};
use kvraft_types::{NodeId, Revision};

const SAVE_SURVIVOR: &str = "to save what a survivor has, even if it is behind, add --stale";

pub struct BackupRequest {
    /// Node that takes the snapshot. `None` prefers the leader.
    pub node: Option<NodeId>,
    pub is_stale: bool,
    /// Directory of a node on this machine, whose log to save instead.
    pub data: Option<PathBuf>,
    /// True if the backup must name its cluster, so that older ones can be found.
    pub must_name_cluster: bool,
    /// Time limit for taking the snapshot. Copying it may take longer.
    pub timeout: Duration,
}

impl BackupRequest {
    /// True if the backup may lack acknowledged writes.
    pub fn may_be_behind(&self) -> bool {
        self.is_stale || self.data.is_some()
    }
}

/// Snapshot that was written, and its origin.
pub struct Fetched {
    pub node: NodeId,
    /// The snapshot contains at least this revision.
    pub revision: Revision,
    pub snapshot: SnapshotDescription,
}

/// Backup that is ready to be taken.
pub struct Backup<'a> {
    cluster: &'a ClusterHandle,
    request: BackupRequest,
    origin: Origin<'a>,
}

enum Origin<'a> {
    Native,
    LocalEtcd(EtcdCluster),
    ForeignEtcd(&'a EtcdCluster),
}

/// File for a snapshot, which is encrypted if there is a passphrase.
#[derive(Clone, Copy)]
struct Destination<'a> {
    file: &'a File,
    passphrase: Option<&'a str>,
}

impl<'a> Destination<'a> {
    fn open(self) -> Result<Sink<'a>, Failure> {
        Sink::new(self.file, self.passphrase).map_err(unwritable)
    }
}

impl<'a> Backup<'a> {
    pub(crate) async fn prepare(
        cluster: &'a ClusterHandle,
        mut request: BackupRequest,
    ) -> Result<Backup<'a>, Failure> {
        let origin = match &cluster.kind {
            Kind::Direct | Kind::Attached(_) => Origin::Native,
            Kind::LocalEtcd => {
                let client = local_etcd::client(cluster, request.node)?;
                let client = client.with_login(cluster.login()?);
                if request.node.is_some() {
                    // etcd knows the node by another ID.
                    request.node = client.status().await?.header.map(|it| NodeId(it.member_id));
                }
                Origin::LocalEtcd(EtcdCluster::new(cluster, &client)?)
            }
            Kind::ForeignEtcd(etcd) => {
                if !request.may_be_behind() && etcd.is_proxy().await? {
                    etcd::catch_up_behind_proxy(etcd, request.timeout).await?;
                }
                Origin::ForeignEtcd(etcd)
            }
        };
        if request.must_name_cluster && !matches!(origin, Origin::Native) {
            return Err(Failure::needs_kvraft("a backup with --keep").next(
                "etcd's snapshots do not name their cluster, so delete older ones yourself",
            ));
        }
        Ok(Backup { cluster, request, origin })
    }

    pub fn may_be_behind(&self) -> bool {
        self.request.may_be_behind()
    }

    /// Takes the snapshot, and writes it to `file` in the format of its engine.
    pub async fn write(&self, file: &File, passphrase: Option<&str>) -> Result<Fetched, Failure> {
        let Backup { cluster, request, origin } = self;
        let destination = Destination { file, passphrase };
        if let Some(directory) = &request.data {
            return from_log::fetch(cluster, directory, destination).await;
        }
        let etcd = match origin {
            Origin::Native => return native::fetch(cluster, request, destination).await,
            Origin::LocalEtcd(etcd) => etcd,
            Origin::ForeignEtcd(etcd) => etcd,
        };
        etcd::fetch(cluster, etcd, request, destination).await
    }
}

/// Creates the failure for an error of the file that gets the snapshot.
pub fn unwritable(error: io::Error) -> Failure {
    Failure::failed(format!("cannot write the snapshot: {error}"))
}

/// Adds `hint` if the failure is a missing quorum.
fn without_quorum(failure: Failure, hint: &str) -> Failure {
    if failure.exit == Exit::NoQuorum { failure.next(hint) } else { failure }
}
