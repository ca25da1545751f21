//! Recovery from the data of one standalone node.
//!
//! The survivor's state begins a new [generation](kvraft_replica::hosts::generation). The other
//! hosts give up their logs when they find it, and join it. So it starts only after its host has
//! [asked them](kvraft_replica::hosts::replacement).

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::comparison::{self, Comparison, ExaminedLog};
use super::salvaged_log::SalvagedLog;
use super::{
    RecoverError, RecoveryPlan, RecoveryResult, copy_directory, derive_plan, io_error, refused,
    sync,
};
use crate::offline_log;
use crate::state::StateFile;
use kvraft_config::{
    ClusterConfig, ClusterDirectory, HostPort, PeerUrls, json_file, new_cluster_id,
};
use kvraft_core_api::SnapshotMetadata;
use kvraft_replica::hosts::Answer;
use kvraft_replica::hosts::generation::GenerationRecord;
use kvraft_replica::hosts::replacement::{
    Refusal, check_command, check_log_is_newest, check_quorum_is_lost,
};
use kvraft_replica::hosts::revision_jump::RevisionJump;
use kvraft_storage::file_disk::rescue::staging_directory;
use kvraft_storage::{Identity, LogOptions};
use kvraft_text::unix_millis;
use kvraft_types::{LogIndex, NodeId, Term};

/// Planned recovery. The caller must keep the node from running until it is carried out.
#[derive(Debug)]
pub struct HostRecovery {
    pub plan: RecoveryPlan,
    log: PathBuf,
    identity: Identity,
    mark: SnapshotMetadata,
    /// Last entry of the survivor's log.
    end: (Term, LogIndex),
    salvaged: SalvagedLog,
    jump: RevisionJump,
    /// Record of the new log.
    record: GenerationRecord,
    /// Addresses of the other members in the survivor's log.
    others: BTreeMap<NodeId, String>,
    /// True if the node gets another address.
    moves: bool,
}

/// Changes that a recovery makes besides those of the members.
#[derive(Clone, Copy, Debug, Default)]
pub struct HostChanges<'a> {
    /// New entry of the node in its peers.
    pub host: Option<&'a HostPort>,
    pub jump: RevisionJump,
    /// True if the recovery may replace the data of hosts that answer.
    pub is_forced: bool,
}

/// Inspects the `log` of `identity` and plans to make that node the only voter.
pub fn plan_host(
    log: &Path,
    identity: Identity,
    HostChanges { host, jump, is_forced }: HostChanges<'_>,
) -> Result<HostRecovery, RecoverError> {
    let mut examined = ExaminedLog::read(log, identity, false);
    let salvaged = comparison::combine(identity.cluster, vec![&mut examined])?;
    let summary = examined.summary.map_err(RecoverError::Refused)?;
    let (node, mut nodes) = (identity.node, summary.configuration.addresses.clone());
    if !nodes.contains_key(&node) {
        return refused(format!("node {node} is no member in its own log: use another host"));
    }
    let path = log.join(GenerationRecord::FILE);
    let record: GenerationRecord =
        json_file::read(&path).map_err(|error| io_error("read", &path, error))?;
    let before = &summary.configuration;
    let is_alone =
        before.voters == [node].into() && before.outgoing.is_empty() && !salvaged.is_needed;
    if is_alone && host.is_none() && jump == RevisionJump::None && !is_forced {
        return refused(format!("node {node} is the only voter already: just start it"));
    }
    let old_host = HostPort::of_member(&nodes[&node]);
    let moves = host.is_some_and(|host| Some(host) != old_host.as_ref());
    let mut others = nodes.clone();
    others.remove(&node);
    let mut record = record.recovered(identity.cluster, host.cloned().or(old_host));
    record.is_forced = is_forced;
    // No former member asks a host at another address, such as one with a copy of the log.
    match moves {
        true => record.former_hosts.clear(),
        false => {
            record.former_hosts.extend(others.values().filter_map(|it| HostPort::of_member(it)))
        }
    }
    nodes.extend(host.map(|host| (node, PeerUrls::from(host).to_string())));
    let end = summary.end();
    let (mut plan, configuration) = derive_plan(&[(node, Ok(summary))], &nodes, (false, true))?;
    plan.unused = salvaged.unused();
    let mark = SnapshotMetadata { index: plan.index, term: plan.term, configuration };
    let log = log.to_owned();
    Ok(HostRecovery { plan, log, identity, mark, end, salvaged, jump, record, others, moves })
}

/// Nodes that a command must ask before it carries out a recovery.
#[derive(Debug)]
pub enum Neighbours {
    /// The node runs on the host `own`, and its log names the `others`.
    Hosts { own: HostPort, others: Vec<HostPort> },
    /// The node runs with `--config`. Such nodes describe nothing, so these are the addresses of
    /// the other voters.
    Voters(Vec<(NodeId, PeerUrls)>),
}

pub fn neighbours(recovery: &HostRecovery) -> Neighbours {
    let HostRecovery { plan, record, others, .. } = recovery;
    match record.host.clone().filter(|_| !recovery.has_fixed_cluster()) {
        Some(own) => {
            let members = others.values().filter_map(|it| HostPort::of_member(it));
            Neighbours::Hosts { own, others: members.chain(record.former_hosts.clone()).collect() }
        }
        None => {
            let voter = |id: &NodeId| Some((*id, others.get(id)?.parse().ok()?));
            Neighbours::Voters(plan.voters_before.iter().filter_map(voter).collect())
        }
    }
}

/// Checks a recovery against the `answers` of the other hosts. Nodes that answer are not missing.
pub fn check_hosts(recovery: &mut HostRecovery, answers: &[Answer]) -> Result<(), Refusal> {
    let is_damaged = recovery.salvaged.is_needed;
    let HostRecovery { plan, record, identity: Identity { cluster, node }, end, moves, .. } =
        recovery;
    let Some(host) = record.host.clone() else { return Ok(()) };
    check_command(&host, record, answers)?;
    if !record.is_forced && !*moves && !is_damaged {
        let voters = plan.voters_before.iter().copied().collect();
        check_quorum_is_lost(&host, (*cluster, *node), &voters, answers)?;
    }
    if !record.is_forced {
        check_log_is_newest(&host, *cluster, *end, answers)?;
    }
    let members = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()?.member());
    for member in members.filter(|member| member.cluster == *cluster && !member.is_damaged) {
        plan.missing.retain(|missing| *missing != member.node);
    }
    Ok(())
}

/// Compares the survivor with the other nodes, if its directory is part of a cluster's directory.
pub fn compare_with_cluster(recovery: &mut HostRecovery) -> Comparison {
    let Some(logs) = logs_of_cluster(recovery) else { return Comparison::default() };
    let comparison = comparison::compare(&mut recovery.plan, &logs);
    recovery.mark.term = recovery.plan.term;
    comparison
}

fn logs_of_cluster(recovery: &HostRecovery) -> Option<Vec<ExaminedLog>> {
    let node_directory = recovery.log.parent()?.canonicalize().ok()?;
    let directory = ClusterDirectory::at(node_directory.parent()?.parent()?).ok()?;
    let config = ClusterConfig::read(&directory.cluster_toml()).ok()?;
    let state = StateFile::read(&directory).ok()??;
    let Identity { cluster, node } = recovery.identity;
    let is_part = config.id == cluster && directory.node(node).path() == node_directory;
    is_part.then(|| comparison::examine_all(&directory, &config, &state))
}

impl HostRecovery {
    /// Carries out the plan. The former log stays in a directory beside the new one.
    pub fn carry_out(self) -> Result<RecoveryResult, RecoverError> {
        // The log may be a link to another volume.
        let log = self.log.canonicalize().map_err(|error| io_error("find", &self.log, error))?;
        let backup = log.with_file_name(format!("recovery-{}", unix_millis()));
        fs::create_dir(&backup).map_err(|error| io_error("create", &backup, error))?;
        let index = self.mark.index;
        if self.has_fixed_cluster() {
            copy_directory(&log, &backup).inspect_err(|_| drop(fs::remove_dir_all(&backup)))?;
            sync_with_parent(&backup)?;
            let HostRecovery { identity, mark, jump, salvaged, .. } = self;
            salvaged.write(identity)?;
            offline_log::recover_in_place(&log, identity, mark, jump)?;
        } else {
            self.write_next_generation(&backup)
                .inspect_err(|_| drop(fs::remove_dir_all(&backup)))?;
            exchange(&backup, &log).map_err(|error| io_error("replace", &log, error))?;
            sync_with_parent(&log)?;
        }
        Ok(RecoveryResult { backup, index })
    }

    /// True if the node runs with `--config`, which fixes its cluster id.
    fn has_fixed_cluster(&self) -> bool {
        let has = |name| self.log.with_file_name(name).exists();
        has("node.toml") && !has("host.json")
    }

    fn write_next_generation(&self, to: &Path) -> Result<(), RecoverError> {
        let HostRecovery { log, identity, mark, jump, record, .. } = self;
        let permitted = fs::metadata(log).and_then(|it| fs::set_permissions(to, it.permissions()));
        permitted.map_err(|error| io_error("protect", to, error))?;
        self.salvaged.write(*identity)?;
        let mut parts = offline_log::recovered_state(log, *identity, mark, *jump)?.snapshot();
        let next = Identity { cluster: new_cluster_id(), ..*identity };
        let segment_bytes = LogOptions::default().segment_bytes;
        offline_log::seed(to, next, segment_bytes, mark, &mut || Ok(parts.next()))?;
        let path = to.join(GenerationRecord::FILE);
        json_file::write(&path, record).map_err(|error| io_error("write", &path, error))
    }
}

/// Swaps two directories, atomically if the file system can.
pub(super) fn exchange(new: &Path, log: &Path) -> io::Result<()> {
    if renameat_with(CWD, new, CWD, log, RenameFlags::EXCHANGE).is_ok() {
        return Ok(());
    }
    // After a crash between these steps, the next start finishes them.
    let between = staging_directory(log);
    fs::rename(new, &between)?;
    fs::rename(log, new)?;
    fs::rename(between, log)
}

fn sync_with_parent(directory: &Path) -> Result<(), RecoverError> {
    directory.ancestors().take(2).try_for_each(sync)
}
