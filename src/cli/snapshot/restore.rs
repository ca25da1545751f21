//! `kvctl snapshot restore`: creates a new cluster from a saved snapshot.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;

use super::source::{Decryption, Source};
use crate::failure::{CommandResult, Failure};
use crate::host_data::HostData;
use crate::output::{self, Format, Progress};
use crate::revision_bump::RevisionBump;
use crate::units::parse_positive_duration;
use crate::{Global, cluster};
use kvraft_config::{
    ClusterConfig, Durability, Home, HostPort, MAX_NODES, PEER_PORT, TlsMode, Transport,
};
use kvraft_control::ClusterStatus;
use kvraft_supervisor::backup::{self, BackupError, BackupInfo};
use kvraft_supervisor::launch::{self, StartOptions, Until};

/// Start a new cluster from a saved snapshot
///
/// The new cluster is named by --name and must not exist yet. It has its own identity, so that its
/// nodes cannot be confused with those of the old cluster, which may continue to run. Its directory
/// may exist if it is empty, such as a mounted volume. The whole file is verified before anything
/// is created.
///
/// With --data, the command instead fills the empty directory of a standalone node on this machine.
/// That node is the only voter of a new cluster, and the other hosts join it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl snapshot restore backup.snap --name new
  kvctl snapshot restore backup.snap --name new -n 3 --no-start
  kvctl snapshot restore backup.snap --name new --bump-revision 1000000000 --mark-compacted
  kvctl snapshot restore backup.snap --data /var/lib/kvraft/data --host h1

JSON fields: schema_version, file, name, nodes, started, snapshot (as `kvctl snapshot inspect`)")]
pub struct Restore {
    /// Snapshot written by `snapshot save`, or - for standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Number of nodes in the new cluster
    #[arg(short, long, value_name = "N", default_value_t = launch::DEFAULT_NODES,
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_NODES)))]
    pub nodes: u32,
    /// Transport between nodes, and from clients to nodes
    #[arg(long, value_name = "unix|tcp", default_value = "unix")]
    pub transport: Transport,
    /// Durability of writes; with anything but fsync, acknowledged writes can be lost
    #[arg(long, value_name = "fsync|fsync-drop-unsynced|none", default_value = "fsync")]
    pub durability: Durability,
    /// Require TLS and client certificates on every TCP port
    #[arg(long)]
    pub tls: bool,
    /// Create the cluster without starting it; `cluster up` starts it
    #[arg(long)]
    pub no_start: bool,
    /// Time limit for all nodes to become ready
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
    /// Directory of a standalone node to restore into
    #[arg(long, value_name = "DIR", requires = "host",
          conflicts_with_all = ["nodes", "transport", "durability", "tls", "no_start", "timeout"])]
    pub data: Option<PathBuf>,
    /// That node's entry in its --peers
    #[arg(long, value_name = "HOST", requires = "data",
          value_parser = |text: &str| HostPort::parse(text, PEER_PORT))]
    pub host: Option<HostPort>,
    #[command(flatten)]
    pub decryption: Decryption,
    #[command(flatten)]
    bump: RevisionBump,
}

/// JSON output of the command.
#[derive(Serialize)]
struct SnapshotRestoreOutput<'a> {
    file: &'a Path,
    name: &'a str,
    nodes: u32,
    started: bool,
    snapshot: &'a BackupInfo,
}

pub async fn run(global: &Global, command: Restore) -> CommandResult {
    if let Some((path, host)) = command.data.as_ref().zip(command.host.as_ref()) {
        return restore_host(global, &command, path, host).await;
    }
    let home = Home::from_environment()?;
    let mut config = ClusterConfig::new(global.name.clone(), command.nodes);
    (config.transport, config.durability) = (command.transport, command.durability);
    config.tls.mode = if command.tls { TlsMode::Require } else { TlsMode::Off };
    let source = Source::open(&command.file, &command.decryption)?;
    let progress = Progress::spinner("restoring");
    let mut on_progress = |what: String| progress.message(what);
    let restored = source.read(|path| {
        backup::restore_bumped(&home, &config, path, command.bump.amount(), &mut on_progress)
    });
    drop((progress, source));
    let facts = restored.map_err(|error| explain(global, error))?;
    command.bump.warn_if_missing();
    cluster::warn_about_size(config.nodes as usize, config.fault_model());
    if !command.no_start {
        start(global, &home, command.timeout).await?;
    }
    let name = config.name.as_str();
    match global.output {
        Format::Json => output::json(&SnapshotRestoreOutput {
            file: &command.file,
            name,
            nodes: config.nodes,
            started: !command.no_start,
            snapshot: &facts,
        })?,
        Format::Name => output::line(name)?,
        Format::Table => {
            let how = if command.no_start { "created" } else { "started" };
            output::line(format!(
                "{how} the cluster `{name}` of {} from {}",
                output::nodes(config.nodes),
                super::describe(&facts)
            ))?;
        }
    }
    Ok(0)
}

async fn restore_host(
    global: &Global,
    command: &Restore,
    path: &Path,
    host: &HostPort,
) -> CommandResult {
    let source = Source::open(&command.file, &command.decryption)?;
    HostData::create(path)?;
    let data = HostData::take(path).await?;
    if data.directory.identity()?.is_some() {
        let failure = Failure::failed(format!("{} has a log already", path.display()));
        return Err(failure.next("stop the nodes, and move `log` out of their directories first"));
    }
    let progress = Progress::spinner("restoring");
    let restored = source.read(|file| {
        backup::restore_host_bumped(&data.directory.log(), host, file, command.bump.amount())
    });
    drop(progress);
    let snapshot = &restored.map_err(|error| explain(global, error))?;
    command.bump.warn_if_missing();
    let (file, name) = (&command.file, &host.to_string());
    match global.output {
        Format::Json => {
            output::json(&SnapshotRestoreOutput { file, name, nodes: 1, started: false, snapshot })?
        }
        Format::Name => output::line(name)?,
        Format::Table => {
            output::line(format!(
                "created a cluster on {host} from {}",
                super::describe(snapshot)
            ))?;
            output::note("next: start all hosts; the others must have no log, or the same restore");
        }
    }
    Ok(0)
}

fn explain(global: &Global, error: BackupError) -> Failure {
    let another = "a snapshot is restored into a new cluster: name one with --name NEW";
    match error {
        BackupError::Exists { .. } => Failure::from(error).next(another).next(format!(
            "or delete the old cluster and its data: kvctl{} cluster down --purge",
            global.flag()
        )),
        BackupError::Occupied { .. } => {
            Failure::from(error).next(another).next("or move that directory away first")
        }
        other => Failure::from(other).next("nothing was created"),
    }
}

async fn start(global: &Global, home: &Home, timeout: Duration) -> Result<ClusterStatus, Failure> {
    let progress = Progress::spinner("starting");
    let supervisor = launch::start(&home.cluster(&global.name), &StartOptions::default()).await?;
    let started = launch::wait(&supervisor, Until::Ready, timeout, |_| {}).await;
    drop(progress);
    started.map_err(|error| {
        Failure::from(error).next(format!(
            "the cluster was created and left as is; check the logs: kvctl{} cluster logs",
            global.flag()
        ))
    })
}
