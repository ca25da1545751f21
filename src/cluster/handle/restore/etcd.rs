//! A restore into etcd, as a rehearsal of etcd's own procedure.
//!
//! A rehearsal must fail where the real procedure would. So etcd's tool gets the user's own bytes,
//! and it alone decides whether they can be restored. kvctl reads them only to describe them, and
//! to warn of what the operator would otherwise find out later.

use std::fs::File;
use std::io::{self, Read};
use std::sync::mpsc::channel;

use super::etcd_tool::{EtcdRestore, RestoreTool, SnapshotFile};
use super::{Restore, Seed};
use crate::background;
use crate::backup_file::{Contents, FileFormat, Source, Summary, memory_file};
use crate::etcd_program::check_program;
use kvraft_config::etcd::{EtcdSettings, data_directory, minor_version};
use kvraft_grpc::etcd_snapshot::EtcdFacts;
use kvraft_replica::hosts::revision_jump::RevisionJump;
use kvraft_supervisor::backup::{BackupError, NewNode};
use kvraft_supervisor::failure::Failure;
use kvraft_text::advice::Command;
use kvraft_text::units::short_size;
use kvraft_types::{NodeId, Revision};

/// Number of bytes that cover both headers of a database, whatever its page size.
const HEADER_BYTES: u64 = 1 << 20;

/// File for etcd's tool, with the options that it needs.
struct Input {
    snapshot: SnapshotFile,
    options: Vec<String>,
    summary: Option<Summary>,
}

pub async fn seed(restore: &Restore<'_>, settings: &EtcdSettings) -> Result<Seed, Failure> {
    let tool = RestoreTool::find(&settings.binary)?;
    let Input { snapshot, options, summary } = read(restore, &tool).await?;
    if let Some(facts) = summary.as_ref().and_then(|summary| summary.etcd.as_ref()) {
        warn_if_newer(restore, facts, check_program(settings).await?);
    }
    let (commands, sent) = channel();
    let defragments = restore.request.defragments;
    let members = EtcdRestore { tool, snapshot, options, defragments, commands };
    let write = Box::new(move |node: &NewNode<'_>| members.write(node));
    Ok(Seed { write, summary, commands: Some(sent) })
}

async fn read(restore: &Restore<'_>, tool: &RestoreTool) -> Result<Input, Failure> {
    let (source, loaded) = restore.open().await?;
    let skips_hash_check = restore.request.skips_hash_check;
    let must_rewrite = restore.request.jump != RevisionJump::None && !tool.can_bump;
    let summary = match loaded {
        Ok(contents) if contents.summary.etcd.is_none() => {
            return rewrite(restore, contents, source).await;
        }
        Ok(contents) if must_rewrite => {
            restore.warn(&format!(
                "{} has no --bump-revision, so it gets a rewritten copy without free pages and \
                 alarms; in production, use a newer etcdutl",
                tool.path.display()
            ));
            return rewrite(restore, contents, source).await;
        }
        Ok(contents) => Some(contents.summary),
        Err(error @ BackupError::Damaged { .. })
            if !must_rewrite && is_for_tool(&source, skips_hash_check) =>
        {
            restore.warn(&format!("{error}; etcd's tool decides whether it can be restored"));
            None
        }
        Err(error) => return Err(restore.failed(error)),
    };
    let facts = summary.as_ref().and_then(|summary| summary.etcd.as_ref());
    let mut options = Vec::new();
    let lacks_checksum = facts.is_some_and(|facts| !facts.has_checksum);
    if lacks_checksum && !skips_hash_check {
        restore.warn("etcd's tool restores a file without a checksum only with --skip-hash-check");
    }
    if lacks_checksum || skips_hash_check {
        options.push("--skip-hash-check".to_owned());
    }
    let bump = restore.jump_from(summary.as_ref().map_or(Revision(0), |it| it.info.revision))?;
    if bump > 0 {
        options.extend([format!("--bump-revision={bump}"), "--mark-compacted".to_owned()]);
    }
    for alarm in facts.iter().flat_map(|facts| &facts.alarms) {
        restore.warn(&format!(
            "etcd restores the alarm {alarm} too, and refuses writes until you remove its cause \
             and run: {}",
            restore.cluster.selection.kvctl.command("alarm disarm")
        ));
    }
    let snapshot = match source.shared_path() {
        Some(path) => SnapshotFile::Path(path),
        None => SnapshotFile::Unnamed(File::open(source.path()).map_err(unprepared)?),
    };
    Ok(Input { snapshot, options, summary })
}

/// True if a file that kvctl cannot read may still be one that etcd's tool accepts.
fn is_for_tool(source: &Source, skips_hash_check: bool) -> bool {
    match source.format() {
        Ok(FileFormat::Etcd) => true,
        // etcd needs only one of the two headers of its database.
        Ok(FileFormat::Unknown) => skips_hash_check,
        _ => false,
    }
}

/// Writes the contents into a new file in etcd's format, with the bumped revision.
async fn rewrite(
    restore: &Restore<'_>,
    mut contents: Contents,
    source: Source,
) -> Result<Input, Failure> {
    restore.bump(&mut contents)?;
    if let Some(caveat) = contents.summary.check_conversion(restore.request.drops_auth)? {
        restore.warn(caveat);
    }
    let summary = Some(contents.summary.clone());
    let write = move || {
        let mut file = memory_file()?;
        contents.write_for_etcd(&source, &mut file).map(|_| file)
    };
    let written = background::run(restore.cluster, "converting the snapshot", write).await?;
    let snapshot = SnapshotFile::Unnamed(written.map_err(unprepared)?);
    Ok(Input { snapshot, options: Vec::new(), summary })
}

fn unprepared(error: io::Error) -> Failure {
    Failure::failed(format!("cannot prepare the snapshot for etcd's tool: {error}"))
}

fn warn_if_newer(restore: &Restore<'_>, facts: &EtcdFacts, program: String) {
    let versions = [&facts.storage_version, &facts.version].into_iter().flatten();
    if let Some(minor) = versions.filter_map(|version| minor_version(version)).max()
        && Some(minor) > minor_version(&program)
    {
        restore.warn(&format!(
            "the snapshot comes from etcd 3.{minor}, which is newer than etcd {program}: that may \
             refuse or misread it; name a newer etcd with --binary"
        ));
    }
}

/// Warns if the restored database leaves no room for a write. etcd notices that only at the first.
pub fn check_quota(restore: &Restore<'_>, settings: &EtcdSettings) {
    let Ok(directory) = restore.cluster.directory() else { return };
    let database = data_directory(directory.node(NodeId(1)).path()).join("member/snap/db");
    let mut head = Vec::new();
    let bytes = File::open(database)
        .and_then(|file| file.take(HEADER_BYTES).read_to_end(&mut head))
        .and_then(|_| kvraft_grpc::etcd_snapshot::declared_length(&head));
    if let (Ok(bytes), Some(quota)) = (bytes, settings.quota())
        && bytes >= quota
    {
        restore.warn(&format!(
            "the database takes {}, but etcd's quota is {}: the cluster refuses writes, as it \
             would in production",
            short_size(bytes),
            short_size(quota)
        ));
        restore.cluster.operator.note(&format!(
            "next: restore again with --defrag or --etcd-flag=--quota-backend-bytes={}, or free \
             space: {}",
            2 * bytes,
            Command::runbook("etcd-disasters")
        ));
    }
}
