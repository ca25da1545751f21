//! Recovery from the data of one standalone node.
//!
//! The survivor's state begins a new [generation](kvraft_hosts::generation). The other
//! hosts give up their logs when they find it, and join it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::{
    RecoverError, RecoveryPlan, RecoveryResult, copy_into, derive_plan, io_error, refused,
};
use crate::core_choice::hard_state_format;
use crate::offline_log;
use kvraft_config::{HostPort, PeerUrls, json_file, new_cluster_id};
use kvraft_consensus::{Algorithm, SnapshotMetadata};
use kvraft_hosts::generation::GenerationRecord;
use kvraft_storage::{Identity, LogOptions};
use kvraft_text::unix_millis;

/// Planned recovery. The caller must keep the node from running until it is carried out.
#[derive(Debug)]
pub struct HostRecovery {
    pub plan: RecoveryPlan,
    log: PathBuf,
    identity: Identity,
    mark: SnapshotMetadata,
    bump: u64,
}

/// Same as [`HostRecovery::plan`], with a new `host` and a jump of the revision by `bump`.
pub fn plan_host(
    log: &Path,
    identity: Identity,
    host: Option<&HostPort>,
    bump: u64,
) -> Result<HostRecovery, RecoverError> {
    let summary = offline_log::inspect(log, identity, hard_state_format())?;
    let (node, mut nodes) = (identity.node, summary.configuration.addresses.clone());
    if !nodes.contains_key(&node) {
        return refused(format!("node {node} is no member in its own log: use another host"));
    }
    let before = &summary.configuration;
    if before.voters == [node].into() && before.outgoing.is_empty() && host.is_none() && bump == 0 {
        return refused(format!("node {node} is the only voter already: just start it"));
    }
    nodes.extend(host.map(|host| (node, PeerUrls::from(host).to_string())));
    let model = Algorithm::default().fault_model();
    let (plan, configuration) = derive_plan(&[(node, Ok(summary))], &nodes, (false, true), model)?;
    let mark = SnapshotMetadata { index: plan.index, term: plan.term, configuration };
    Ok(HostRecovery { plan, log: log.to_owned(), identity, mark, bump })
}

impl HostRecovery {
    /// Inspects the `log` of `identity` and plans to make that node the only voter.
    pub fn plan(log: &Path, identity: Identity) -> Result<HostRecovery, RecoverError> {
        plan_host(log, identity, None, 0)
    }

    /// Carries out the plan. The former log stays in a directory beside the new one.
    pub fn carry_out(self) -> Result<RecoveryResult, RecoverError> {
        // The log may be a link to another volume.
        let log = self.log.canonicalize().map_err(|error| io_error("find", &self.log, error))?;
        let backup = log.with_file_name(format!("recovery-{}", unix_millis()));
        fs::create_dir(&backup).map_err(|error| io_error("create", &backup, error))?;
        let (index, has) = (self.mark.index, |name| self.log.with_file_name(name).exists());
        if has("node.toml") && !has("host.json") {
            // This node runs with --config, which fixes its cluster id.
            let failed = |error| io_error("read", &log, error);
            for entry in fs::read_dir(&log).map_err(failed)? {
                copy_into(&entry.map_err(failed)?.path(), &backup)?;
            }
            sync_with_parent(&backup)?;
            let HostRecovery { identity, mark, bump, .. } = self;
            offline_log::recover_in_place(&log, identity, hard_state_format(), mark, bump)?;
        } else {
            self.write_next_generation(&backup)
                .inspect_err(|_| drop(fs::remove_dir_all(&backup)))?;
            exchange(&backup, &log).map_err(|error| io_error("replace", &log, error))?;
            sync_with_parent(&log)?;
        }
        Ok(RecoveryResult { backup, index })
    }

    fn write_next_generation(&self, to: &Path) -> Result<(), RecoverError> {
        let HostRecovery { log, identity, mark, bump, .. } = self;
        let permitted = fs::metadata(log).and_then(|it| fs::set_permissions(to, it.permissions()));
        permitted.map_err(|error| io_error("protect", to, error))?;
        let mut parts = offline_log::recovered_state(log, *identity, mark, *bump)?.snapshot();
        let next = Identity { cluster: new_cluster_id(), ..*identity };
        let (format, segment_bytes) = (hard_state_format(), LogOptions::default().segment_bytes);
        offline_log::seed(to, next, format, segment_bytes, mark, &mut || Ok(parts.next()))?;
        let [old, new] = [log, to].map(|directory| directory.join(GenerationRecord::FILE));
        let record: GenerationRecord =
            json_file::read(&old).map_err(|error| io_error("read", &old, error))?;
        let host = mark.configuration.addresses.values().find_map(|it| HostPort::of_member(it));
        json_file::write(&new, &record.recovered(identity.cluster, host))
            .map_err(|error| io_error("write", &new, error))
    }
}

/// Swaps two directories, atomically if the file system can.
fn exchange(new: &Path, log: &Path) -> io::Result<()> {
    if renameat_with(CWD, new, CWD, log, RenameFlags::EXCHANGE).is_ok() {
        return Ok(());
    }
    let between = new.with_extension("new");
    fs::rename(new, &between)?;
    fs::rename(log, new)?;
    fs::rename(between, log)
}

fn sync_with_parent(directory: &Path) -> Result<(), RecoverError> {
    directory.ancestors().take(2).try_for_each(|directory| {
        let synced = File::open(directory).and_then(|directory| directory.sync_all());
        synced.map_err(|error| io_error("sync", directory, error))
    })
}
