//! A restore into kvraft, whose nodes each get a log that begins with the snapshot.

use super::{Restore, Seed};
use crate::ClusterHandle;
use crate::backup_file::{Contents, Summary};
use kvraft_config::ClusterConfig;
use kvraft_config::retention::Retention;
use kvraft_supervisor::backup::NewNode;
use kvraft_supervisor::failure::Failure;
use kvraft_text::units::short_size;
use kvraft_types::Term;

/// Term that stands for the one that etcd 3.4 does not store. Clients distrust a lower term than
/// they have seen, and etcd needs weeks of failed elections to reach this one.
const ASSUMED_ETCD_TERM: Term = Term(1_000_000);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Target {
    Cluster,
    /// A standalone node, which has settings of its own.
    Host,
}

pub async fn seed(restore: &Restore<'_>, config: &mut ClusterConfig) -> Result<Seed, Failure> {
    let (Contents { summary, machine }, _) = load(restore, Target::Cluster).await?;
    if summary.etcd.is_some() && config.storage.history.is_default() {
        config.storage.history = Retention::All;
    }
    let term = last_term(&summary);
    let write = Box::new(move |node: &NewNode<'_>| node.write_log(&machine, term));
    Ok(Seed { write, summary: Some(summary), commands: None })
}

/// Reads the snapshot and bumps its revision. Also returns the hash of the state before that.
pub async fn load(restore: &Restore<'_>, target: Target) -> Result<(Contents, u128), Failure> {
    let (_, loaded) = restore.open().await?;
    let mut contents = loaded.map_err(|error| restore.failed(error))?;
    let saved_hash = contents.machine.state_hash();
    restore.bump(&mut contents)?;
    for alarm in contents.summary.etcd.iter().flat_map(|etcd| &etcd.alarms) {
        warn_of_dropped_alarm(restore.cluster, alarm);
    }
    check(restore, &contents, target)?;
    Ok((contents, saved_hash))
}

pub fn warn_of_dropped_alarm(cluster: &ClusterHandle, alarm: &str) {
    cluster.operator.warn(&format!("etcd had raised the alarm {alarm}, which is not restored"));
}

/// Refuses a state that kvraft cannot hold, and reports what will differ from its origin.
fn check(restore: &Restore<'_>, contents: &Contents, target: Target) -> Result<(), Failure> {
    let size = contents.machine.size();
    let quota = restore.request.quota;
    let etcd = contents.summary.etcd.as_ref();
    if quota.bytes().is_some_and(|quota| size > quota) {
        let excess = format!("the state takes {}, but the quota is {quota}", short_size(size));
        if etcd.is_some() && target == Target::Cluster {
            return Err(restore.refuse(excess).next("raise the setting `quota` with --quota"));
        }
        // A host has its own settings, and scripts rely on restoring any backup of kvraft.
        restore.warn(&format!("{excess}: writes fail unless the setting `quota` is higher"));
    }
    let Some(etcd) = etcd else { return Ok(()) };
    if let Some(why) = &etcd.unsupported {
        return Err(restore.refuse(why.clone()));
    }
    if etcd.detached_keys > 0 {
        restore
            .warn(&format!("keys that stay because their lease is gone: {}", etcd.detached_keys));
    }
    restore.cluster.operator.note(match target {
        Target::Cluster => "as in etcd, the history stays until you compact it: history = \"all\"",
        Target::Host => {
            "unlike etcd, the nodes will compact the history, unless you set history = \"all\""
        }
    });
    Ok(())
}

/// Returns the term after which the new cluster holds its first election.
pub fn last_term(summary: &Summary) -> Term {
    summary.etcd.as_ref().map_or(summary.info.term, |etcd| etcd.term.unwrap_or(ASSUMED_ETCD_TERM))
}
