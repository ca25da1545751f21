//! Features that each command needs of its cluster.

use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::storage::snapshot::Snapshot;
use crate::{Command, Global};
use kvraft_supervisor::engine::Feature;

/// Refuses a command whose feature the cluster's engine lacks.
pub fn check_engine(global: &Global, command: &Command) -> Result<(), Failure> {
    let (feature, name) = match command {
        Command::Cluster(Cluster::Fork(_)) => (Feature::Fork, "cluster fork"),
        Command::Cluster(Cluster::Tls(_)) => (Feature::Tls, "cluster tls"),
        Command::Audit(audit) if audit.data.is_none() => (Feature::ReadableFiles, "audit"),
        Command::Snapshot(Snapshot::Now(_)) => (Feature::SnapshotOnRequest, "snapshot now"),
        _ => return Ok(()),
    };
    Ok(global.cluster().engine().require(feature, &format!("`kvctl {name}`"))?)
}

/// Refuses a command that needs a supervisor, if the cluster at the endpoints can have none.
pub fn check_supervisor(global: &Global, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Cluster(Cluster::Status(_) | Cluster::Wait(_))
        | Command::Member(_)
        | Command::Leader(_)
        | Command::Snapshot(Snapshot::Save(_))
        | Command::Verify(_)
        | Command::Doctor(_) => Ok(()),
        _ => Ok(global.cluster().require_supervisor("this command")?),
    }
}
