//! Recovery of a real etcd, whose survivor starts once with `--force-new-cluster`.
//!
//! etcd then discards every entry that the survivor does not know to be committed, and removes all
//! other members. A follower learns of a commit only after the leader has acknowledged the write.
//! So unlike in kvraft, acknowledged writes may be lost even if a survivor has their entries, and
//! the best survivor is the one with the highest commit index.
//!
//! The recovery marks the survivor. Its sidecar passes the flag at each start until the member
//! leads alone, so `cluster up` finishes a recovery that was interrupted.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::standalone::exchange;
use super::{
    Comparison, NewerLog, QUORUM_SURVIVES, RecoverError, RecoveryPlan, RecoveryResult, Survivor,
    back_up, copy_directory, finish, io_error, is_outdated, is_quorum, lock_stopped, of_voters,
    refused, retire,
};
use crate::state::StateFile;
use kvraft_config::etcd::{
    data_directory, database_file, force_new_cluster_file, has_log, log_directory, voters_file,
};
use kvraft_config::{
    ClusterConfig, ClusterDirectory, LockedFile, Member, NodeDirectory, replace_file,
};
use kvraft_grpc::etcd_snapshot::applied_index;
use kvraft_grpc::etcd_snapshot::wal::{LogEnd, read_end};
use kvraft_types::NodeId;

/// Planned recovery. It holds the cluster's lock, so that the cluster cannot be started meanwhile.
#[derive(Debug)]
pub struct ForcedRecovery {
    pub plan: RecoveryPlan,
    directory: ClusterDirectory,
    state: StateFile,
    _lock: LockedFile,
}

/// Reason why a member cannot continue the cluster.
#[derive(Debug, thiserror::Error)]
enum Unusable {
    #[error("it has no log")]
    NoLog,
    #[error("it is a learner, and etcd cannot force a cluster from one")]
    Learner,
    #[error(transparent)]
    Log(#[from] io::Error),
}

/// Plans the recovery from the survivors in `from`, and compares the chosen one with the other
/// nodes. Changes nothing.
pub fn plan(
    directory: &ClusterDirectory,
    from: &BTreeSet<NodeId>,
) -> Result<(ForcedRecovery, Comparison), RecoverError> {
    directory.check_owner()?;
    let config = ClusterConfig::read(&directory.cluster_toml())?;
    let (lock, state) = lock_stopped(directory, &config, from)?;
    let logs: Vec<_> = from.iter().map(|id| (*id, inspect(*id, &directory.node(*id)))).collect();
    let usable = || logs.iter().filter_map(|(id, log)| Some((*id, *log.as_ref().ok()?)));
    let Some((chosen, best)) = usable().max_by_key(|(_, log)| (log.committed, log.term)) else {
        let problems = logs.iter().filter_map(|(id, log)| Some((id, log.as_ref().err()?)));
        let problems: Vec<_> = problems.map(|(id, why)| format!("node {id}: {why}")).collect();
        return refused(format!("no survivor can be used: {}", problems.join("; ")));
    };
    let nodes: Vec<NodeId> = state.live().map(|(id, _)| id).collect();
    let voters = noted_voters(&directory.node(chosen)).unwrap_or_else(|| nodes.clone());
    let mut missing = voters.clone();
    missing.retain(|voter| usable().all(|(id, _)| id != *voter));
    let is_outdated = is_outdated(directory, &state, from);
    if is_quorum(&of_voters(&voters), |voter| !missing.contains(voter)) && !is_outdated {
        return refused(QUORUM_SURVIVES);
    }
    let mut plan = RecoveryPlan {
        survivors: logs.iter().map(|(id, log)| survivor(*id, log, &best)).collect(),
        chosen,
        voters_before: voters,
        missing,
        voters_after: vec![chosen],
        retired: nodes.into_iter().filter(|id| *id != chosen).collect(),
        term: best.term,
        index: best.committed.next(),
        acknowledged_may_be_lost: true,
        unused: Vec::new(),
    };
    let mut comparison = compare(&mut plan, &best, directory, &state);
    comparison.has_quorum &= !is_outdated;
    Ok((ForcedRecovery { plan, directory: directory.clone(), state, _lock: lock }, comparison))
}

/// Compares `best`, the chosen log, with all others, and adds the findings to the plan.
fn compare(
    plan: &mut RecoveryPlan,
    best: &LogEnd,
    directory: &ClusterDirectory,
    state: &StateFile,
) -> Comparison {
    let mut ends = Vec::new();
    let mut intact = Vec::new();
    for (&node, record) in &state.nodes {
        let path = directory.node(node).path().to_owned();
        let is_retired = record.retired.is_some();
        // A node that the chosen member still lists was removed after that one had fallen behind.
        if !has_log(&path) || (is_retired && !plan.voters_before.contains(&node)) {
            continue;
        }
        let log = read_log(&path).map_err(Unusable::Log);
        if plan.survivors.iter().all(|it| it.node != node) {
            plan.survivors.push(survivor(node, &log, best));
        }
        let Ok(end) = log else { continue };
        plan.missing.retain(|missing| *missing != node);
        if !is_retired && noted_voters(&directory.node(node)).is_none_or(|it| it.contains(&node)) {
            intact.push(node);
        }
        ends.push((end, NewerLog { node, directory: path, is_damaged: false }));
    }
    ends.sort_by_key(|(end, _)| (end.committed, end.term));
    let latest = ends.last().and_then(|(_, log)| noted_voters(&directory.node(log.node)));
    let voters = latest.as_ref().unwrap_or(&plan.voters_before);
    let has_quorum = is_quorum(&of_voters(voters), |voter| intact.contains(voter));
    // Another survivor would keep only what it knows to be committed. A quorum keeps the rest too.
    ends.retain(|(end, log)| {
        log.node != plan.chosen
            && end.last_request > best.committed
            && (end.committed > best.committed || has_quorum)
    });
    Comparison { newer: ends.into_iter().map(|(_, log)| log).collect(), usable: intact, has_quorum }
}

fn inspect(id: NodeId, node: &NodeDirectory) -> Result<LogEnd, Unusable> {
    if !has_log(node.path()) {
        return Err(Unusable::NoLog);
    }
    if noted_voters(node).is_some_and(|voters| !voters.contains(&id)) {
        return Err(Unusable::Learner);
    }
    Ok(read_log(node.path())?)
}

/// Returns the end of a member's log, with the highest commit index that the member can prove.
///
/// etcd does not sync a new commit index, so after a crash its database may have applied later
/// entries. Their writes survive: since 3.5.22 and 3.6.1 etcd keeps those entries, and no version
/// takes a write out of its database.
fn read_log(node_directory: &Path) -> io::Result<LogEnd> {
    let mut end = read_end(&log_directory(node_directory))?;
    // etcd may still rebuild a database that cannot be read, and then only the log counts.
    if let Ok(applied) = File::open(database_file(node_directory)).and_then(applied_index) {
        end.committed = end.committed.max(applied.min(end.last_index));
    }
    Ok(end)
}

/// Returns the voters that a member last knew. An older sidecar has not noted them.
fn noted_voters(node: &NodeDirectory) -> Option<Vec<NodeId>> {
    let text = fs::read_to_string(voters_file(node.path())).ok().filter(|it| !it.is_empty())?;
    text.lines().map(|line| line.parse().ok().map(NodeId)).collect()
}

fn survivor(node: NodeId, log: &Result<LogEnd, Unusable>, best: &LogEnd) -> Survivor {
    let end = log.as_ref().ok();
    let longer = end.filter(|end| end.last_index > best.committed);
    Survivor {
        node,
        term: end.map(|end| end.term),
        last_index: end.map(|end| end.last_index),
        last_term: end.map(|end| end.last_term),
        committed: end.map(|end| end.committed),
        goes: longer.map(|end| (best.committed.next(), end.last_index)),
        problem: log.as_ref().err().map(ToString::to_string),
    }
}

impl ForcedRecovery {
    pub fn survivor(&self) -> Member {
        let id = self.plan.chosen;
        Member { id, address: self.state.nodes[&id].peer.clone() }
    }

    /// Copies the survivor's data directory to `to`.
    pub fn copy_survivor(&self, to: &Path) -> Result<(), RecoverError> {
        copy_directory(&data_directory(self.directory.node(self.plan.chosen).path()), to)
    }

    /// Carries out the plan. Afterwards the cluster is down, and its next start forces it. The
    /// survivor's data directory changes places with the `replacement`, if there is one.
    pub fn carry_out(mut self, replacement: Option<&Path>) -> Result<RecoveryResult, RecoverError> {
        let survivor = self.directory.node(self.plan.chosen);
        let data = data_directory(survivor.path());
        let backup = back_up(&self.directory, &data)?;
        retire(&self.directory, &mut self.state, &self.plan.retired)?;
        // This must follow the retirement, or the old majority could start beside the new cluster.
        if let Some(new) = replacement {
            exchange(new, &data).map_err(|error| io_error("replace", &data, error))?;
        }
        let mark = force_new_cluster_file(survivor.path());
        replace_file(&mark, b"").map_err(|error| io_error("write", &mark, error))?;
        finish(&self.directory, &mut self.state, &self.plan)?;
        Ok(RecoveryResult { backup, index: self.plan.index })
    }
}
