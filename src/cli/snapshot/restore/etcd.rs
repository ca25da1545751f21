//! `kvctl snapshot restore --engine etcd`: a rehearsal of etcd's own restore.
//!
//! A rehearsal must fail where the real procedure would. So etcd's tool gets the user's own bytes,
//! and it alone decides whether they can be restored. kvctl reads them only to describe them, and
//! to warn of what the operator would otherwise find out later.

use std::fs::File;
use std::io::{self, Read};
use std::sync::mpsc::channel;

use super::{Restore, Restored, create, explain, refuse};
use crate::cluster::engine_options::check_program;
use crate::failure::Failure;
use crate::interrupt::Interrupt;
use crate::snapshot::contents::{Contents, Summary};
use crate::snapshot::memory_copy::memory_file;
use crate::snapshot::source::Source;
use crate::snapshot::stream::{FileFormat, Stream};
use crate::snapshot::with_progress;
use crate::units::short_size;
use crate::{Global, etcd_commands, output};
use kvraft_config::etcd::{EtcdSettings, data_directory, minor_version};
use kvraft_config::{ClusterConfig, Home};
use kvraft_etcd_snapshot::EtcdFacts;
use kvraft_kv::revision_bump::bump_revision;
use kvraft_supervisor::backup::{BackupError, NewNode};
use kvraft_supervisor::engine::EngineSettings;
use kvraft_supervisor::engine::etcd_restore::{EtcdRestore, RestoreTool, SnapshotFile};
use kvraft_types::NodeId;

/// Number of bytes that cover both headers of a database, whatever its page size.
const HEADER_BYTES: u64 = 1 << 20;

/// File for etcd's tool, with the options that it needs.
struct Input {
    snapshot: SnapshotFile,
    options: Vec<String>,
    summary: Option<Summary>,
}

pub(super) async fn restore(
    global: &Global,
    command: &Restore,
    home: &Home,
    config: &ClusterConfig,
    settings: &EtcdSettings,
) -> Result<Restored, Failure> {
    let tool = RestoreTool::find(&settings.binary).map_err(|error| {
        let etcd = settings.binary.display();
        Failure::failed(error.to_string())
            .next(format!("put the one from etcd's release beside {etcd} or on PATH"))
    })?;
    let Input { snapshot, options, summary } = read(global, command, &tool).await?;
    if let Some(facts) = summary.as_ref().and_then(|summary| summary.etcd.as_ref()) {
        warn_if_newer(facts, &check_program(settings).await?);
    }
    let (commands, sent) = channel();
    let restore = EtcdRestore { tool, snapshot, options, defragments: command.defrag, commands };
    let seed = move |node: &NewNode<'_>| restore.write(node);
    let engine = EngineSettings::Etcd(settings.clone());
    let mut interrupt = Interrupt::new()?;
    let created = create(global, home, config, engine, seed, &mut interrupt).await;
    let commands = sent.try_iter().inspect(|line| etcd_commands::print(line)).collect();
    created?;
    warn_if_full(global, home, settings);
    Ok(Restored { summary, commands, interrupt })
}

async fn read(global: &Global, command: &Restore, tool: &RestoreTool) -> Result<Input, Failure> {
    let source = Source::open(&command.file, &command.decryption)?;
    let (loaded, source) =
        with_progress("checking the snapshot", move || (Contents::load(&source), source)).await?;
    let bump = command.bump.amount();
    let must_rewrite = bump > 0 && !tool.can_bump;
    let summary = match loaded {
        Ok(contents) if contents.summary.etcd.is_none() => {
            return rewrite(command, contents, source).await;
        }
        Ok(contents) if must_rewrite => {
            output::warn(format!(
                "{} has no --bump-revision, so it gets a rewritten copy without free pages and \
                 alarms; in production, use a newer etcdutl",
                tool.path.display()
            ));
            return rewrite(command, contents, source).await;
        }
        Ok(contents) => Some(contents.summary),
        Err(error @ BackupError::Damaged { .. })
            if !must_rewrite && is_for_tool(command, &source) =>
        {
            output::warn(format!("{error}; etcd's tool decides whether it can be restored"));
            None
        }
        Err(error) => return Err(explain(global, error)),
    };
    let facts = summary.as_ref().and_then(|summary| summary.etcd.as_ref());
    let mut options = Vec::new();
    let lacks_checksum = facts.is_some_and(|facts| !facts.has_checksum);
    if lacks_checksum && !command.skip_hash_check {
        output::warn("etcd's tool restores a file without a checksum only with --skip-hash-check");
    }
    if lacks_checksum || command.skip_hash_check {
        options.push("--skip-hash-check".to_owned());
    }
    if bump > 0 {
        options.extend([format!("--bump-revision={bump}"), "--mark-compacted".to_owned()]);
    }
    for alarm in facts.iter().flat_map(|facts| &facts.alarms) {
        output::warn(format!(
            "etcd restores the alarm {alarm} too, and refuses writes until you remove its cause \
             and run: kvctl{} alarm disarm",
            global.flag()
        ));
    }
    let snapshot = match source.shared_path() {
        Some(path) => SnapshotFile::Path(path),
        None => SnapshotFile::Unnamed(File::open(source.path()).map_err(cannot_pass)?),
    };
    Ok(Input { snapshot, options, summary })
}

/// True if a file that kvctl cannot read may still be one that etcd's tool accepts.
fn is_for_tool(command: &Restore, source: &Source) -> bool {
    match File::open(source.path()).and_then(Stream::open).map(|stream| stream.format) {
        Ok(FileFormat::Etcd) => true,
        // etcd needs only one of the two headers of its database.
        Ok(FileFormat::Unknown) => command.skip_hash_check,
        _ => false,
    }
}

/// Writes the contents into a new file in etcd's format, with the bumped revision.
async fn rewrite(
    command: &Restore,
    mut contents: Contents,
    source: Source,
) -> Result<Input, Failure> {
    let bumped = bump_revision(&mut contents.machine, command.bump.amount());
    bumped.map_err(|why| refuse(command, &why))?;
    let summary = Some(contents.summary.clone());
    let write = move || {
        let mut file = memory_file()?;
        contents.write_for_etcd(&source, &mut file).map(|_| file)
    };
    let file = with_progress("converting the snapshot", write).await?.map_err(cannot_pass)?;
    Ok(Input { snapshot: SnapshotFile::Unnamed(file), options: Vec::new(), summary })
}

fn cannot_pass(error: io::Error) -> Failure {
    Failure::failed(format!("cannot prepare the snapshot for etcd's tool: {error}"))
}

fn warn_if_newer(facts: &EtcdFacts, program: &str) {
    let versions = [&facts.storage_version, &facts.version].into_iter().flatten();
    if let Some(minor) = versions.filter_map(|version| minor_version(version)).max()
        && Some(minor) > minor_version(program)
    {
        output::warn(format!(
            "the snapshot comes from etcd 3.{minor}, which is newer than etcd {program}: that may \
             refuse or misread it; name a newer etcd with --binary"
        ));
    }
}

/// Warns if the restored database leaves no room for a write. etcd notices that only at the first.
fn warn_if_full(global: &Global, home: &Home, settings: &EtcdSettings) {
    let node = home.cluster(&global.name).node(NodeId(1));
    let database = data_directory(node.path()).join("member/snap/db");
    let mut head = Vec::new();
    let bytes = File::open(database)
        .and_then(|file| file.take(HEADER_BYTES).read_to_end(&mut head))
        .and_then(|_| kvraft_etcd_snapshot::declared_length(&head));
    if let (Ok(bytes), Some(quota)) = (bytes, settings.quota())
        && bytes >= quota
    {
        output::warn(format!(
            "the database takes {}, but etcd's quota is {}: the cluster refuses writes, as it \
             would in production",
            short_size(bytes),
            short_size(quota)
        ));
        output::note(format!(
            "next: free space (ops/runbooks/etcd-disasters.md), or restore again with --defrag or \
             --etcd-flag=--quota-backend-bytes={}",
            2 * bytes
        ));
    }
}
