//! Recovery after the permanent loss of a quorum.
//!
//! When a majority of the voters is gone for good, the remaining nodes can commit nothing. They
//! cannot change the members either, because that is a commit too. Raft offers no way out. An
//! operator may decide to continue with weaker guarantees, but must first see what may be lost.
//!
//! # Data of the survivors
//!
//! - An acknowledged entry is on a majority of the voters. If the missing voters are fewer than a
//!   majority, at least one survivor has the entry, for example with two survivors of four voters.
//!   Otherwise, the entry may have been on missing voters only.
//! - The most advanced survivor is determined as in elections: by the term of the last entry, then
//!   by its index (paper §5.4.1). It has every entry that any survivor has and that may have been
//!   acknowledged, because the leader of a later term had all entries committed before it. Other
//!   entries of the remaining survivors were never acknowledged.
//! - Uncommitted entries of the most advanced survivor become committed. The outcome of such a
//!   write was unknown to its client, and the write now succeeds.
//! - A damaged survivor counts as missing, but its intact entries are
//!   [salvaged](kvraft_storage::salvage) together with those of the other survivors.
//! - The operator may name too few survivors, so every other log is [compared](Comparison) with the
//!   chosen one.
//!
//! # Procedure
//!
//! The most advanced survivor gets one more entry, in a term above all terms that any survivor
//! knows. The entry is a configuration in which this node is the only voter, or all of the named
//! survivors are. All other nodes are retired. They can only return as new nodes, with a new id and
//! an empty log.
//!
//! The nodes are retired *before* the entry is appended. The opposite order would be unsafe:
//!
//! 1. The entry is appended, and the recovery fails before the other nodes are retired.
//! 2. Nodes that were believed lost start again.
//! 3. They form the old majority, beside the new one.
//!
//! Unless the operator keeps the revisions, a snapshot with a [higher one](RevisionJump) takes the
//! place of the entry and of the log before it.
//!
//! # Limits
//!
//! A node that was believed lost must never be started again with its old data. The supervisor
//! prevents that. Standalone nodes have none, so their recovery starts a new generation.

mod comparison;
pub mod etcd;
mod salvaged_log;
mod standalone;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::directory_lock::{SupervisorError, lock};
use super::engine::node_processes;
use super::events::{EventLog, new_event};
use super::offline_log::{self, LogSummary, OfflineError};
use super::state::{Mode, Retirement, StateError, StateFile};
use super::{launch, progress};
use kvraft_config::{
    ClusterConfig, ClusterDirectory, ConfigError, LayoutError, LockedFile, ignore_not_found, in_use,
};
use kvraft_control::EventKind;
use kvraft_core_api::roster::Roster;
use kvraft_core_api::{Configuration, FaultModel, SnapshotMetadata};
use kvraft_host::process::ProcessList;
use kvraft_replica::hosts::revision_jump::RevisionJump;
use kvraft_storage::Identity;
use kvraft_text::unix_millis;
use kvraft_types::{LogIndex, NodeId, Term};

pub use comparison::{Comparison, NewerLog};
use salvaged_log::SalvagedLog;
pub use salvaged_log::UnusedEntries;
pub use standalone::{
    HostChanges, HostRecovery, Neighbours, check_hosts, compare_with_cluster, neighbours, plan_host,
};

const QUORUM_SURVIVES: &str = "a majority of the voters is among the survivors: nothing is lost; \
    `cluster up` starts them, and `member remove` removes the others";

/// Error that prevents a recovery. Nothing was changed, unless the message says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error("the cluster's supervisor is running: take it down first")]
    Running,
    #[error("node {node} is running (pid {pid}): stop it first")]
    NodeRuns { node: NodeId, pid: u32 },
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Daemon(SupervisorError),
    #[error(transparent)]
    Layout(#[from] LayoutError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Offline(#[from] OfflineError),
    #[error("cannot {what} {}: {source}", path.display())]
    Io { what: &'static str, path: PathBuf, source: io::Error },
}

fn refused<T>(why: impl Into<String>) -> Result<T, RecoverError> {
    Err(RecoverError::Refused(why.into()))
}

/// Contents of a survivor's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Survivor {
    pub node: NodeId,
    /// Latest term that the node knows.
    pub term: Option<Term>,
    pub last_index: Option<LogIndex>,
    pub last_term: Option<Term>,
    /// Last entry that is known to be committed: the last one that the snapshot covers.
    pub committed: Option<LogIndex>,
    /// First and last entry that this node has and the chosen survivor does not. They are lost.
    pub goes: Option<(LogIndex, LogIndex)>,
    /// Damage of the log, or the reason why it cannot be used.
    pub problem: Option<String>,
}

/// Effects of a planned recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RecoveryPlan {
    /// The named survivors, followed by the other nodes that have a log.
    pub survivors: Vec<Survivor>,
    /// Node whose log the cluster continues with.
    pub chosen: NodeId,
    /// Voters of the latest configuration that a survivor knows.
    pub voters_before: Vec<NodeId>,
    /// Previous voters without an intact log.
    pub missing: Vec<NodeId>,
    pub voters_after: Vec<NodeId>,
    /// Nodes that are retired together with their ids. Their data is kept.
    pub retired: Vec<NodeId>,
    /// Term of the entry with the new configuration.
    pub term: Term,
    /// Index of that entry. Entries from here on are lost if only missing voters had them.
    pub index: LogIndex,
    /// True if acknowledged entries may be lost, as when the missing voters include a majority.
    pub acknowledged_may_be_lost: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unused: Vec<UnusedEntries>,
}

impl RecoveryPlan {
    /// Returns true if the `selected` nodes are a quorum of the previous voters.
    pub fn is_quorum(&self, selected: impl Fn(&NodeId) -> bool) -> bool {
        is_quorum(&of_voters(&self.voters_before), selected)
    }
}

/// Planned recovery. It holds the cluster's lock, so that the cluster cannot be started meanwhile.
#[derive(Debug)]
pub struct Recovery {
    pub plan: RecoveryPlan,
    directory: ClusterDirectory,
    config: ClusterConfig,
    state: StateFile,
    configuration: Configuration,
    salvaged: SalvagedLog,
    jump: RevisionJump,
    _lock: LockedFile,
}

/// Inspects the survivors in `from` and plans the recovery without changing anything. With `keep`,
/// all survivors become voters, not only the most advanced one. The comparison says whether another
/// log in the directory has writes that may have been acknowledged, and that the recovery would
/// lose.
pub fn plan(
    directory: &ClusterDirectory,
    from: &BTreeSet<NodeId>,
    keep: bool,
) -> Result<(Recovery, Comparison), RecoverError> {
    directory.check_owner()?;
    let config = ClusterConfig::read(&directory.cluster_toml())?;
    if !config.consensus.capabilities().membership_changes {
        let why = "recovery from some nodes: export the keys, and import them into a new cluster";
        return refused(kvraft_kv::protocol::unsupported(why));
    }
    let (lock, state) = lock_stopped(directory, &config, from)?;
    let mut logs = comparison::examine_all(directory, &config, &state);
    let survivors = logs.iter_mut().filter(|log| from.contains(&log.node));
    let salvaged = comparison::combine(config.id, survivors.collect())?;
    let named = logs.iter().filter(|log| from.contains(&log.node));
    let named: Vec<_> = named.map(|log| (log.node, log.summary.clone())).collect();
    let is_outdated = is_outdated(directory, &state, from);
    let nodes = addresses(&state);
    let (mut plan, configuration) = derive_plan(&named, &nodes, (keep, is_outdated))?;
    plan.unused = salvaged.unused();
    let mut comparison = comparison::compare(&mut plan, &logs);
    plan.acknowledged_may_be_lost |= is_outdated;
    comparison.has_quorum &= !is_outdated;
    let directory = directory.clone();
    let jump = RevisionJump::None;
    let recovery =
        Recovery { plan, directory, config, state, configuration, salvaged, jump, _lock: lock };
    Ok((recovery, comparison))
}

/// Locks a cluster of which no process runs, and checks that it has the nodes `from`.
fn lock_stopped(
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    from: &BTreeSet<NodeId>,
) -> Result<(LockedFile, StateFile), RecoverError> {
    launch::update_paths(directory).map_err(|error| RecoverError::Refused(error.to_string()))?;
    let lock = lock(directory).map_err(|error| match error {
        SupervisorError::AlreadyRunning { .. } => RecoverError::Running,
        other => RecoverError::Daemon(other),
    })?;
    let state = StateFile::read_or_new(config, directory)?;
    if let Some(unknown) = from.iter().find(|id| !state.live().any(|(live, _)| live == **id)) {
        return refused(format!("there is no node {unknown}: {}", state.describe_nodes()));
    }
    for (id, _) in state.live() {
        let running = ProcessList::read().and_then(|all| node_processes(&all, &directory.node(id)));
        let failed = |source| io_error("look for node", &directory.node(id).node_toml(), source);
        if let Some(process) = running.map_err(failed)?.first() {
            return Err(RecoverError::NodeRuns { node: id, pid: process.pid });
        }
    }
    Ok((lock, state))
}

/// Makes the revision of the recovered cluster jump.
pub fn with_jump(recovery: Recovery, jump: RevisionJump) -> Recovery {
    Recovery { jump, ..recovery }
}

/// True if a survivor may have forgotten votes and writes. A majority of survivors then proves
/// nothing, and only a recovery can start them.
fn is_outdated(directory: &ClusterDirectory, state: &StateFile, from: &BTreeSet<NodeId>) -> bool {
    in_use::check(directory.path()).is_err()
        || from.iter().any(|id| progress::missed_end(state, directory, *id).is_some())
}

fn io_error(what: &'static str, path: &Path, source: io::Error) -> RecoverError {
    RecoverError::Io { what, path: path.to_owned(), source }
}

/// Returns the peer address of each node that is not retired.
fn addresses(state: &StateFile) -> BTreeMap<NodeId, String> {
    state.live().map(|(id, record)| (id, record.peer.to_string())).collect()
}

/// Derives the plan from the survivors' logs, and the addresses of all `nodes`. Refuses if the
/// survivors have a quorum, unless `is_forced`.
fn derive_plan(
    logs: &[(NodeId, Result<LogSummary, String>)],
    nodes: &BTreeMap<NodeId, String>,
    (keep, is_forced): (bool, bool),
) -> Result<(RecoveryPlan, Configuration), RecoverError> {
    let readable = || logs.iter().filter_map(|(id, summary)| Some((*id, summary.as_ref().ok()?)));
    let advanced = readable().max_by_key(|(_, summary)| (summary.end(), summary.damage.is_none()));
    let Some((chosen, best)) = advanced else {
        let problems = logs.iter().filter_map(|(_, summary)| summary.as_ref().err());
        let problems: Vec<&str> = problems.map(String::as_str).collect();
        return refused(format!("no survivor's log can be used: {}", problems.join("; ")));
    };
    let before = &best.configuration;
    if before.members().is_empty() || best.last_index == LogIndex(0) {
        if let Some(damage) = &best.damage {
            return refused(format!("the beginning of every survivor's log is lost: {damage}"));
        }
        return refused(format!("node {chosen} has an empty log: it never heard from a leader"));
    }
    let survive = |id: &NodeId| readable().any(|(node, log)| node == *id && log.damage.is_none());
    if is_quorum(before, survive) && !is_forced {
        return refused(QUORUM_SURVIVES);
    }
    let voters: BTreeSet<NodeId> = match keep {
        true => readable().map(|(id, _)| id).filter(survive).chain([chosen]).collect(),
        false => [chosen].into(),
    };
    let address = |id: &NodeId| Some((*id, nodes.get(id)?.clone()));
    let configuration = Configuration {
        addresses: voters.iter().filter_map(address).collect(),
        voters: voters.clone(),
        ..Configuration::default()
    };
    let newest =
        readable().map(|(_, summary)| summary.hard_state.term.max(summary.last_term)).max();
    let all_before: BTreeSet<NodeId> = before.voters.union(&before.outgoing).copied().collect();
    let plan = RecoveryPlan {
        survivors: logs.iter().map(|(id, summary)| survivor(*id, summary, best)).collect(),
        chosen,
        missing: all_before.iter().copied().filter(|id| !survive(id)).collect(),
        voters_before: all_before.into_iter().collect(),
        retired: nodes.keys().copied().filter(|id| !voters.contains(id)).collect(),
        voters_after: voters.into_iter().collect(),
        term: newest.unwrap_or_default().next(),
        index: best.last_index.next(),
        acknowledged_may_be_lost: is_quorum(before, |id| !survive(id)),
        unused: Vec::new(),
    };
    Ok((plan, configuration))
}

/// Returns true if the `selected` nodes could commit an entry without the others.
fn is_quorum(configuration: &Configuration, selected: impl Fn(&NodeId) -> bool) -> bool {
    let roster = Roster::new(FaultModel::Crash, configuration, |_| None);
    roster.is_quorum(|member| selected(&member.node))
}

fn of_voters(voters: &[NodeId]) -> Configuration {
    Configuration { voters: voters.iter().copied().collect(), ..Configuration::default() }
}

fn survivor(node: NodeId, summary: &Result<LogSummary, String>, best: &LogSummary) -> Survivor {
    let log = summary.as_ref().ok();
    Survivor {
        node,
        term: log.map(|log| log.hard_state.term),
        last_index: log.map(|log| log.last_index),
        last_term: log.map(|log| log.last_term),
        committed: log.map(|log| log.snapshot),
        goes: log.and_then(|log| Some((first_divergent_index(log, best)?, log.last_index))),
        problem: summary.as_ref().map_or_else(|why| Some(why.clone()), |log| log.damage.clone()),
    }
}

/// Returns the first entry of `summary` that `best` does not have. An entry is identified by index
/// and term, and terms never decrease in a log. So the logs diverge at the first index where the
/// terms differ.
fn first_divergent_index(summary: &LogSummary, best: &LogSummary) -> Option<LogIndex> {
    let from = summary.snapshot.max(best.snapshot).next();
    let differs = |index: &LogIndex| summary.term_at(*index) != best.term_at(*index);
    // The first difference can only be where a run of equal terms begins, in either log, or where
    // `best` ends.
    let runs = summary.term_runs.iter().chain(&best.term_runs).map(|(first, _)| *first);
    let mut candidates: Vec<LogIndex> = runs.chain([from, best.last_index.next()]).collect();
    candidates.sort();
    candidates.into_iter().filter(|at| *at >= from && *at <= summary.last_index).find(differs)
}

/// Result of a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RecoveryResult {
    /// Directory with the previous versions of all changed files.
    pub backup: PathBuf,
    pub index: LogIndex,
}

impl Recovery {
    /// Carries out the plan. Afterwards the cluster is down and can be started.
    pub fn carry_out(mut self) -> Result<RecoveryResult, RecoverError> {
        let log = self.directory.node(self.plan.chosen).log_directory();
        let backup = back_up(&self.directory, &log)?;
        retire(&self.directory, &mut self.state, &self.plan.retired)?;
        // This must follow the retirement: see the module's documentation.
        let identity = Identity { cluster: self.config.id, node: self.plan.chosen };
        self.salvaged.write(identity)?;
        let RecoveryPlan { index, term, .. } = self.plan;
        let mark = SnapshotMetadata { index, term, configuration: self.configuration };
        offline_log::recover_in_place(&log, identity, mark, self.jump)?;
        finish(&self.directory, &mut self.state, &self.plan)?;
        Ok(RecoveryResult { backup, index })
    }
}

/// Copies the cluster's files and the survivor's `data`, which are about to change.
fn back_up(directory: &ClusterDirectory, data: &Path) -> Result<PathBuf, RecoverError> {
    let backup = directory.path().join(format!("recovery-{}", unix_millis()));
    let inside = data.strip_prefix(directory.path()).expect("a node's data is in its cluster");
    let copy = backup.join(inside);
    let files = [directory.supervisor_json(), directory.cluster_toml()];
    copy_directory(data, &copy)
        .and_then(|()| files.iter().try_for_each(|file| copy_into(file, &backup)))
        .inspect_err(|_| drop(fs::remove_dir_all(&backup)))?;
    // Sync the directories too, up to the cluster's directory, which contains the backup.
    copy.ancestors().take_while(|it| it.starts_with(directory.path())).try_for_each(sync)?;
    Ok(backup)
}

fn copy_directory(from: &Path, to: &Path) -> Result<(), RecoverError> {
    fs::create_dir_all(to).map_err(|error| io_error("create", to, error))?;
    let failed = |error| io_error("read", from, error);
    for entry in fs::read_dir(from).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        match entry.file_type().map_err(failed)?.is_dir() {
            true => copy_directory(&entry.path(), &to.join(entry.file_name()))?,
            false => copy_into(&entry.path(), to)?,
        }
    }
    sync(to)
}

fn copy_into(file: &Path, directory: &Path) -> Result<(), RecoverError> {
    let to = directory.join(file.file_name().unwrap_or_default());
    fs::copy(file, &to).map_err(|error| io_error("copy to", &to, error))?;
    sync(&to)
}

fn sync(path: &Path) -> Result<(), RecoverError> {
    let synced = File::open(path).and_then(|file| file.sync_all());
    synced.map_err(|error| io_error("sync", path, error))
}

/// Makes sure that no supervisor starts these nodes again.
fn retire(
    directory: &ClusterDirectory,
    state: &mut StateFile,
    nodes: &[NodeId],
) -> Result<(), RecoverError> {
    for id in nodes {
        let node_directory = directory.node(*id);
        let retired = node_directory.path().join("retired.toml");
        if let Err(error) = ignore_not_found(fs::rename(node_directory.node_toml(), &retired)) {
            return Err(io_error("write", &retired, error));
        }
        if let Some(record) = state.nodes.get_mut(id) {
            record.process = None;
            record.retired = Some(Retirement { since_millis: unix_millis(), purged: false });
        }
    }
    state.mode = Mode::Down;
    Ok(state.write(&directory.supervisor_json())?)
}

/// Lets the survivors start with the data that they have, and records the recovery.
fn finish(
    directory: &ClusterDirectory,
    state: &mut StateFile,
    plan: &RecoveryPlan,
) -> Result<(), RecoverError> {
    state.reached.clear();
    state.write(&directory.supervisor_json())?;
    in_use::clear(directory.path());
    if let Ok(mut events) = EventLog::open(directory) {
        let voters = Vec::from_iter(plan.voters_after.iter().map(NodeId::to_string)).join(", ");
        let detail = format!("from node {}; voters: {voters}", plan.chosen);
        events.push(new_event(None, EventKind::ClusterRecovered, detail));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
