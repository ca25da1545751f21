//! `kvctl snapshot save`: writes a backup to one file.
//!
//! The backup contains every write that was acknowledged before the command began:
//!
//! 1. The command reads the revision of the cluster linearizably.
//! 2. The node takes a snapshot once it has applied that revision.
//!
//! The node's control socket delivers the snapshot in chunks. They go to a temporary file in the
//! same directory, which gets its final name only after all checksums match and the data is on
//! disk.
//!
//! Step 1 needs a quorum. `--stale` leaves it out, and saves whatever one node has.

mod from_log;

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;
use tempfile::NamedTempFile;
use tokio::time::Instant;

use super::retention::delete_older;
use super::source::read_passphrase;
use crate::connection::{self, ConnectOptions};
use crate::etcd_cluster::{self, EtcdCluster};
use crate::failure::{CommandResult, Exit, Failure};
use crate::interrupt::Interrupt;
use crate::output::{self, Format, Progress};
use crate::units::{parse_positive_duration, short_duration, short_size};
use crate::{Global, cluster};
use kvraft_backup_cipher::Sink;
use kvraft_control::{
    NodeClient, NodeState, NodeStatus, SnapshotDescription, State, SupervisorClient,
};
use kvraft_kv::Query;
use kvraft_protocol::etcd::unsigned;
use kvraft_protocol::{AdminRequest, AdminResult, Consistency};
use kvraft_store_client::EtcdStore;
use kvraft_supervisor::backup::SnapshotVerifier;
use kvraft_types::{LogIndex, NodeId, Revision, Term};

/// Interval between checks of a node that has not applied enough yet.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Time limit for the status of a node.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Save the whole state in one checksummed file
///
/// The file contains every write that was acknowledged before the command began. The cluster
/// continues to serve requests while a node takes the snapshot. The file gets its name only after
/// it is complete, verified and synced.
///
/// That needs a quorum. Without one, --stale saves what a survivor has, and --data the log of a
/// node on this machine, even a stopped one. Such a backup may lack acknowledged writes, and one
/// from a log may contain writes that were never acknowledged.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl snapshot save backup.snap
  kvctl snapshot save backup.snap --node 3 --force
  kvctl snapshot save backup.snap --passphrase-file secret.txt
  kvctl snapshot save etcd.db --endpoints etcd1     an etcd, in its own format
  kvctl snapshot save survivor.snap --stale         without a quorum
  kvctl snapshot restore backup.snap --name new

JSON fields: schema_version, file, node, index, term, bytes, revision (the file contains at least
this revision), possibly_behind, seconds")]
pub struct Save {
    /// File to write, or - for standard output
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Node that takes the snapshot [default: the leader, or any node that answers]
    #[arg(long, value_name = "ID", value_parser = connection::parse_node)]
    pub node: Option<NodeId>,
    /// Need no quorum: save what the most advanced node has, which may be behind
    #[arg(long, conflicts_with = "keep")]
    stale: bool,
    /// Save the log in this directory of a node on this machine, which may be behind
    #[arg(long, value_name = "DIR", conflicts_with_all = ["keep", "node"])]
    pub(crate) data: Option<PathBuf>,
    /// Replace an existing file
    #[arg(long)]
    pub force: bool,
    /// Afterwards, keep only this cluster's newest N .snap files in the file's directory
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub keep: Option<u16>,
    /// Encrypt the snapshot with the passphrase in the first line of this file
    #[arg(long, value_name = "FILE")]
    pub passphrase_file: Option<PathBuf>,
    /// Time limit for taking the snapshot; copying it may take longer
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

impl Save {
    fn is_streamed(&self) -> bool {
        self.file == Path::new("-")
    }

    pub(crate) fn may_be_behind(&self) -> bool {
        self.stale || self.data.is_some()
    }
}

/// Snapshot that was written, and its origin.
struct Fetched {
    node: NodeId,
    /// The snapshot contains at least this revision.
    revision: Revision,
    snapshot: SnapshotDescription,
}

/// JSON output of the command.
#[derive(Serialize)]
struct SnapshotSaveOutput {
    file: PathBuf,
    node: NodeId,
    index: LogIndex,
    term: Term,
    bytes: u64,
    revision: Revision,
    possibly_behind: bool,
    seconds: f64,
}

pub async fn run(global: &Global, etcd: Option<&EtcdCluster>, command: Save) -> CommandResult {
    if etcd.is_some() && command.keep.is_some() {
        return Err(etcd_cluster::unsupported("a backup with --keep")
            .next("etcd's snapshots do not name their cluster, so delete older ones yourself"));
    }
    let began = Instant::now();
    if !command.is_streamed() {
        refuse_to_overwrite(&command.file, command.force)?;
    } else if io::stdout().is_terminal() || command.keep.is_some() {
        return Err(Failure::usage("- needs a pipe or a redirection, and excludes --keep"));
    }
    let passphrase = command.passphrase_file.as_deref().map(read_passphrase).transpose()?;
    let mut interrupt = Interrupt::new()?;
    let printed = tokio::select! {
        saved = save(global, etcd, &command, passphrase.as_deref(), began) => saved?,
        () = interrupt.wait() => {
            let text = format!("interrupted: {} was not written", command.file.display());
            return Err(Failure::new(Exit::Interrupted, text));
        }
    };
    if let Some(keep) = command.keep {
        delete_older(&command.file, keep.into(), passphrase.as_deref()).map_err(|error| {
            Failure::failed(format!("the snapshot is saved, but older ones remain: {error}"))
        })?;
    }
    if printed.possibly_behind {
        output::warn(format!(
            "the backup is possibly behind: no quorum has confirmed that node {} has every \
             acknowledged write after revision {}",
            printed.node, printed.revision
        ));
    }
    match global.output {
        _ if command.is_streamed() => {}
        Format::Json => output::json(&printed)?,
        Format::Name => output::line(printed.file.display().to_string())?,
        Format::Table => output::line(format!(
            "{}: {} of state as of entry {} (term {}), from node {}, in {}{}",
            printed.file.display(),
            short_size(printed.bytes),
            printed.index,
            printed.term,
            printed.node,
            short_duration(began.elapsed()),
            if printed.possibly_behind { "; possibly behind" } else { "" }
        ))?,
    }
    Ok(0)
}

pub(super) fn refuse_to_overwrite(path: &Path, force: bool) -> Result<(), Failure> {
    if path.exists() && !force {
        return Err(Failure::usage(format!("{} exists", path.display()))
            .next("name another file, or replace it with --force"));
    }
    Ok(())
}

async fn save(
    global: &Global,
    etcd: Option<&EtcdCluster>,
    command: &Save,
    passphrase: Option<&str>,
    began: Instant,
) -> Result<SnapshotSaveOutput, Failure> {
    // Before contacting the cluster, check that the destination is writable.
    let file = (!command.is_streamed()).then(|| temp_file_beside(&command.file)).transpose()?;
    let sink = match &file {
        Some(file) => file.as_file().try_clone(),
        None => io::stdout().as_fd().try_clone_to_owned().map(File::from),
    };
    let sink = sink.map_err(unwritable)?;
    let Fetched { node, revision, snapshot } = match (&command.data, etcd) {
        (Some(directory), _) => from_log::fetch(directory, &sink, passphrase).await?,
        (None, Some(etcd)) => fetch_from_etcd(etcd, command, &sink, passphrase).await?,
        (None, None) => fetch(global, command, &sink, passphrase).await?,
    };
    if let Some(file) = file {
        sink.sync_all().map_err(unwritable)?;
        persist(file, &command.file, command.force)?;
    }
    let (file, seconds) = (command.file.clone(), began.elapsed().as_secs_f64());
    let SnapshotDescription { index, term, bytes } = snapshot;
    let possibly_behind = command.may_be_behind();
    Ok(SnapshotSaveOutput { file, node, index, term, bytes, revision, possibly_behind, seconds })
}

/// Names the way around a missing quorum.
fn suggest_stale(failure: Failure) -> Failure {
    match failure.exit {
        Exit::NoQuorum => {
            failure.next("to save what a survivor has, even if it is behind, add --stale")
        }
        _ => failure,
    }
}

/// etcd does not describe its snapshot, so the index, like the revision, is a lower bound.
async fn fetch_from_etcd(
    etcd: &EtcdCluster,
    command: &Save,
    file: &File,
    passphrase: Option<&str>,
) -> Result<Fetched, Failure> {
    let survey = etcd.survey().await?;
    let member = match command.node {
        Some(node) => etcd_cluster::contact(&survey, node)?,
        None => etcd_cluster::voter(&survey, None)?,
    };
    if member.status.is_learner {
        return Err(Failure::usage("a learner of etcd gives no snapshot: name a voter"));
    }
    let client = etcd_cluster::with_timeout(&member.client, command.timeout);
    let mut revision = Revision(unsigned(member.header().revision));
    if !command.stale {
        // The member answers this read only after it has applied every acknowledged write.
        let store = EtcdStore::new(client.clone());
        let read = store.query(&Query::Revision, Consistency::Linearizable).await;
        revision = read.map_err(|error| suggest_stale(error.into()))?.0.revision;
    }
    let status = client.status().await?;
    let (index, term) = (LogIndex(status.raft_applied_index), Term(status.raft_term));
    let mut sink = Sink::new(file, passphrase).map_err(unwritable)?;
    let bytes = super::etcd::copy(&client, &mut sink, command.timeout).await?;
    sink.finish().map_err(unwritable)?;
    let snapshot = SnapshotDescription { index, term, bytes };
    Ok(Fetched { node: member.node(), revision, snapshot })
}

async fn fetch(
    global: &Global,
    command: &Save,
    sink: &File,
    passphrase: Option<&str>,
) -> Result<Fetched, Failure> {
    let deadline = Instant::now() + command.timeout;
    let progress = Progress::spinner("reading the newest revision");
    let newest = match command.stale {
        true => None,
        false => Some(newest_revision(global, command.timeout).await.map_err(suggest_stale)?),
    };
    progress.message("waiting for an up-to-date node");
    let supervisor = cluster::supervisor(global).await?;
    let (node, status) =
        wait_for_revision(global, &supervisor, command.node, newest, deadline).await?;
    let is_local = global.remote.attachment.is_none();
    if command.stale
        && is_local
        && command.node.is_none()
        && let Some(directory) = from_log::find_newer(global, &supervisor, node.node).await?
    {
        drop(progress);
        return from_log::fetch(&directory, sink, passphrase).await;
    }
    // Without a leader, the node does not apply the rest of its log.
    if command.stale && is_local && !status.ready && status.applied_index < status.last_index {
        drop(progress);
        let directory = connection::directory(global)?.node(node.node);
        return from_log::fetch(directory.path(), sink, passphrase).await;
    }
    progress.message(format!("node {} is taking a snapshot", node.node));
    let client = cluster::node_client(global, &node).await?;
    let left = deadline.saturating_duration_since(Instant::now());
    let taken = client.order(&AdminRequest::TakeSnapshot, left).await.map_err(|error| {
        let hint = "a node that has had no leader since its start gives no backup; on its host, \
                    run: kvctl snapshot save FILE --data DIR";
        if command.stale { Failure::from(error).next(hint) } else { error.into() }
    });
    match taken? {
        AdminResult::Done(_) => {}
        AdminResult::Refused { message, .. } => {
            return Err(Failure::failed(format!("node {}: {message}", node.node)));
        }
        AdminResult::Unknown(why) => {
            let text = format!("node {} has not taken a snapshot: {why}", node.node);
            return Err(Failure::new(Exit::NoQuorum, text));
        }
    }
    drop(progress);
    let snapshot = copy(&client, &status, sink, passphrase).await?;
    Ok(Fetched { node: node.node, revision: newest.unwrap_or(status.revision), snapshot })
}

/// Reads the revision that the file must contain.
async fn newest_revision(global: &Global, timeout: Duration) -> Result<Revision, Failure> {
    // Sockets in KVRAFT_ENDPOINTS may belong to another cluster than the supervisor does.
    let remote = Some(global.remote.clone()).filter(|remote| remote.attachment.is_some());
    let global = &Global { remote: remote.unwrap_or_default(), ..global.clone() };
    let connected = connection::connect(global, &ConnectOptions { timeout }, None).await?;
    match connected.client.query(&Query::Revision, Consistency::Linearizable).await {
        Ok((answer, _)) => Ok(answer.revision),
        Err(error) => Err(connected.explain(error).await),
    }
}

/// Returns the node that is to take the snapshot, once it has applied everything up to `revision`.
/// Without one, any node that answers will do.
async fn wait_for_revision(
    global: &Global,
    supervisor: &SupervisorClient,
    wanted: Option<NodeId>,
    revision: Option<Revision>,
    deadline: Instant,
) -> Result<(NodeState, NodeStatus), Failure> {
    loop {
        let status = supervisor.status().await?;
        if let Some(wanted) = wanted.filter(|wanted| status.node(*wanted).is_none()) {
            return Err(Failure::usage(format!("there is no node {wanted}")));
        }
        // The leader may be out of reach, as through a tunnel to one node.
        let running = status.nodes.iter().filter(|node| node.state == State::Running);
        let rank = |it: &&NodeState| {
            // Only on this machine can the entries be read that a node has not applied.
            let reads_log = revision.is_none() && global.remote.attachment.is_none();
            let log = it.report.as_ref().filter(|_| reads_log).map(|it| (it.term, it.last_index));
            (Some(it.node) == status.leader, log, it.report.as_ref().map(|report| report.revision))
        };
        let node = wanted.map_or(running.max_by_key(rank), |id| status.node(id));
        if let Some(node) = node
            && let Ok(client) = cluster::node_client(global, node).await
            && let Ok(fresh) = client.status(STATUS_TIMEOUT).await
            && Some(fresh.revision) >= revision
        {
            return Ok((node.clone(), fresh));
        }
        if Instant::now() >= deadline {
            let which = wanted.map_or_else(|| "a node".to_owned(), |id| format!("node {id}"));
            let late = |what| {
                Failure::new(Exit::NoQuorum, format!("timed out waiting for {which} {what}"))
            };
            return Err(match revision {
                Some(_) => suggest_stale(late("to apply all acknowledged writes")),
                None => late("to answer").next("to save the log of a stopped node, use --data DIR"),
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Creates a file in the same directory that only its owner can read. It is deleted unless it gets
/// its final name.
pub(crate) fn temp_file_beside(path: &Path) -> Result<NamedTempFile, Failure> {
    let directory = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let name = path
        .file_name()
        .ok_or_else(|| Failure::usage(format!("{} is not a valid file name", path.display())))?;
    let prefix = format!("{}.", name.to_string_lossy());
    let made = tempfile::Builder::new()
        .prefix(&prefix)
        .suffix(".tmp")
        .permissions(PermissionsExt::from_mode(0o600))
        .tempfile_in(directory);
    made.map_err(|error| {
        Failure::failed(format!("cannot write into {}: {error}", directory.display()))
    })
}

fn unwritable(error: io::Error) -> Failure {
    Failure::failed(format!("cannot write the snapshot: {error}"))
}

/// Copies the newest snapshot of the node and verifies it on the way.
async fn copy(
    client: &NodeClient,
    status: &NodeStatus,
    file: &File,
    passphrase: Option<&str>,
) -> Result<SnapshotDescription, Failure> {
    let (snapshot, facts) = client.open_snapshot().await?;
    if facts.index < status.applied_index {
        let (has, wants) = (facts.index, status.applied_index);
        let text = format!("the snapshot ends at entry {has}, but must include entry {wants}");
        return Err(Failure::failed(text).next("try again"));
    }
    let progress = Progress::bytes("copying", Some(facts.bytes));
    let damaged = |what: String| {
        Failure::failed(format!("the snapshot of node {} is damaged: {what}", status.node))
            .next("save another node's snapshot with --node")
    };
    let mut sink = Sink::new(file, passphrase).map_err(unwritable)?;
    let mut check = SnapshotVerifier::default();
    let mut offset = 0;
    while offset < facts.bytes {
        let chunk = snapshot.read(offset).await?;
        if chunk.is_empty() {
            return Err(damaged(format!("it ends after {offset} bytes")));
        }
        check.push(&chunk, &mut |_| Ok(())).map_err(damaged)?;
        sink.push(&chunk).map_err(unwritable)?;
        offset += chunk.len() as u64;
        progress.position(offset);
    }
    check.finish().map_err(damaged)?;
    sink.finish().map_err(unwritable)?;
    Ok(facts)
}

/// Gives the file its final name and makes that durable.
pub(crate) fn persist(file: NamedTempFile, path: &Path, force: bool) -> Result<(), Failure> {
    let kept = match force {
        true => file.persist(path),
        false => file.persist_noclobber(path),
    };
    if let Err(error) = kept {
        refuse_to_overwrite(path, force)?;
        return Err(Failure::failed(format!("cannot write {}: {}", path.display(), error.error)));
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let synced = File::open(directory.unwrap_or(Path::new("."))).and_then(|it| it.sync_all());
    synced.map_err(|error| {
        Failure::failed(format!("cannot make {} durable: {error}", path.display()))
    })
}
