//! `kvctl snapshot restore`: creates a new cluster from a saved snapshot.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;

use super::decryption::Decryption;
use super::with_progress;
use crate::cluster::engine_options::EngineOptions;
use crate::cluster::host_data::{HostData, Replacement};
use crate::cluster::settings::{for_up, new_config};
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::common::units::parse_positive_duration;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use crate::storage::revision_bump::RevisionBump;
use crate::{Global, cluster};
use kvraft_config::quota::Quota;
use kvraft_config::{
    ClusterConfig, Durability, HostPort, MAX_NODES, PEER_PORT, TlsMode, Transport, in_use,
};
use kvraft_handle::backup_file::Summary;
use kvraft_handle::check_config;
use kvraft_handle::restore::{RestoreRequest, Restored, last_term};
use kvraft_replica::hosts::replacement::check_command;
use kvraft_supervisor::backup;
use kvraft_supervisor::diagnosis::Diagnosis;
use kvraft_supervisor::engine::{EngineSettings, Feature};
use kvraft_supervisor::launch::{self, StartOptions};

/// Start a new cluster from a saved snapshot
///
/// The new cluster is named by --name and must not exist yet. It has its own identity, so that its
/// nodes cannot be confused with those of the old cluster, which may continue to run. Its directory
/// may exist if it is empty, such as a mounted volume. The whole file is verified before anything
/// is created.
///
/// A backup has no settings, ports or number of nodes. Choose them with --set and -n.
///
/// The revision jumps ahead and the history is compacted, so that no fencing token is issued twice.
/// Use --keep-revisions for a move that has lost no write, or to read the history.
///
/// An etcd snapshot keeps its leases, users and roles.
///
/// --engine etcd rehearses etcd's own restore: it gives the unchanged file to etcdutl (before 3.5:
/// etcdctl), and prints each command. So the file's alarms and size are restored too. From a
/// snapshot of kvraft, it takes only the current keys and the leases.
///
/// With --data, the command instead fills the empty directory of a standalone node on this machine.
/// That node is the only voter of a new cluster, and the other hosts join it. The command asks them
/// first, and so does the node when it starts: neither replaces the data of a host that answers,
/// unless you pass --force.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl snapshot restore backup.snap --name new
  kvctl snapshot restore backup.snap --name new -n 3 --no-start
  kvctl snapshot restore backup.snap --name new --set protected=true
  kvctl snapshot restore backup.snap --name new --keep-revisions
  kvctl snapshot restore etcd.db --name new --quota 8GiB
  kvctl snapshot restore etcd.db --name new --engine etcd
  kvctl snapshot restore etcd.db --name new --engine etcd --defrag
  kvctl snapshot restore backup.snap --data /var/lib/kvraft/data --host h1")]
pub struct Restore {
    /// Snapshot of kvraft or of etcd, or - for standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Number of nodes in the new cluster
    #[arg(short, long, value_name = "N", default_value_t = launch::DEFAULT_NODES,
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_NODES)))]
    pub nodes: u32,
    /// Transport between nodes, and from clients to nodes
    #[arg(
        long,
        value_name = "unix|tcp",
        default_value = "unix",
        default_value_if("engine", "etcd", "tcp")
    )]
    pub transport: Transport,
    /// Durability of writes; with `none`, a power failure loses acknowledged writes
    #[arg(long, value_name = "fsync|fsync-drop-unsynced|none", default_value = "fsync")]
    pub durability: Durability,
    /// Require TLS and client certificates on every TCP port
    #[arg(long)]
    pub tls: bool,
    /// Stored size at which the new cluster refuses writes, or off [default: 2GiB]
    #[arg(long, value_name = "SIZE")]
    pub quota: Option<Quota>,
    /// Setting for the new cluster, such as `protected=true`; `kvctl config` lists them all; can be
    /// repeated
    #[arg(long = "set", value_name = "KEY=VALUE", conflicts_with = "data")]
    settings: Vec<String>,
    /// Create the cluster without starting it; `cluster up` starts it
    #[arg(long)]
    pub no_start: bool,
    /// Time limit for all nodes to become ready
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
    /// Directory of a standalone node to restore into
    #[arg(long, value_name = "DIR", requires = "host",
          conflicts_with_all = ["nodes", "transport", "durability", "tls", "no_start", "timeout",
                                "quota", "engine", "binary", "etcd_flag", "defrag",
                                "skip_hash_check", "drop_auth"])]
    pub data: Option<PathBuf>,
    /// That node's entry in its --peers
    #[arg(long, value_name = "HOST", requires = "data",
          value_parser = |text: &str| HostPort::parse(text, PEER_PORT))]
    pub host: Option<HostPort>,
    #[command(flatten)]
    replacement: Replacement,
    #[command(flatten)]
    pub decryption: Decryption,
    #[command(flatten)]
    bump: RevisionBump,
    #[command(flatten)]
    engine: EngineOptions,
    /// With --engine etcd: defragment each member's data before it starts
    #[arg(long)]
    defrag: bool,
    /// With --engine etcd: let etcd's tool restore a file whose checksum is wrong
    #[arg(long)]
    skip_hash_check: bool,
    /// With --engine etcd: restore a kvraft backup without its authentication
    #[arg(long)]
    drop_auth: bool,
}

/// JSON output of the command.
#[derive(Serialize)]
struct SnapshotRestoreOutput<'a> {
    file: &'a Path,
    name: &'a str,
    nodes: u32,
    started: bool,
    snapshot: Option<&'a Summary>,
    commands: &'a [String],
}

impl Restore {
    fn request(&self) -> RestoreRequest {
        RestoreRequest {
            file: self.file.clone(),
            passphrase_file: self.decryption.passphrase_file.clone(),
            jump: self.bump.jump(),
            drops_auth: self.drop_auth,
            quota: self.quota.unwrap_or_default(),
            defragments: self.defrag,
            skips_hash_check: self.skip_hash_check,
        }
    }
}

pub fn job(command: Restore) -> Job {
    if command.data.is_some() {
        return Job::new(Needs::NoCluster, command, run);
    }
    let file = command.file.to_string_lossy().into_owned();
    Job::new(Needs::NoCluster, command, run).instead(move |_, services, _| {
        let restore = ["snapshot", "restore", &file, "--data", services.data(), "--host", "HOST"];
        services.run_kvctl("HOST, once no node has a log", &restore)
    })
}

async fn run(global: &Global, command: Restore) -> CommandResult {
    if let Some((path, host)) = command.data.as_ref().zip(command.host.as_ref()) {
        return restore_host(global, &command, path, host).await;
    }
    let (config, settings) = configure(global, &command).await?;
    let restore = global
        .cluster()
        .restore(RestoreRequest { quota: config.storage.quota, ..command.request() });
    let verified = restore.verify(config.clone(), settings).await?;
    let mut interrupt = Interrupt::new()?;
    let Restored { summary, mut commands } = verified.create(interrupt.wait()).await?;
    command.bump.explain();
    cluster::warn_about_size(config.nodes as usize, config.fault_model());
    if !command.no_start {
        tokio::select! {
            started = start(global, command.timeout) => {
                commands.extend(global.cluster().report_start_commands(config.node_ids()));
                started?
            }
            () = interrupt.wait() => {
                let text = "interrupted: the cluster was created, and may be running";
                return Err(Failure::new(Exit::Interrupted, text));
            }
        }
    }
    let name = config.name.as_str();
    match global.output {
        Format::Json => output::json(&SnapshotRestoreOutput {
            file: &command.file,
            name,
            nodes: config.nodes,
            started: !command.no_start,
            snapshot: summary.as_ref(),
            commands: &commands,
        })?,
        Format::Name => output::verbatim(name)?,
        Format::Table => {
            let how = if command.no_start { "created" } else { "started" };
            let facts = summary.map_or(command.file.display().to_string(), |it| it.to_string());
            output::line(format!(
                "{how} the cluster `{name}` of {} from {facts}",
                output::nodes(config.nodes)
            ))?;
            output::note(
                "a backup has no settings, ports or number of nodes: this cluster has the \
                 defaults, except for your options such as -n and --set",
            );
        }
    }
    Ok(0)
}

async fn configure(
    global: &Global,
    command: &Restore,
) -> Result<(ClusterConfig, EngineSettings), Failure> {
    if command.quota.is_some() {
        command.engine.engine().require(Feature::NodeSettings, "--quota").map_err(|refusal| {
            Failure::usage(refusal.to_string()).next("use --etcd-flag=--quota-backend-bytes=BYTES")
        })?;
    }
    let mut config = new_config(global, command.nodes)?;
    (config.transport, config.durability) = (command.transport, command.durability);
    config.tls.mode = if command.tls { TlsMode::Require } else { TlsMode::Off };
    config.storage.quota = command.quota.unwrap_or_default();
    config = for_up(config, command.engine.engine(), &command.settings)?;
    let settings = command.engine.resolve(&mut config, &command.settings).await?;
    check_config(settings.engine(), &config)?;
    Ok((config, settings))
}

async fn restore_host(
    global: &Global,
    command: &Restore,
    path: &Path,
    host: &HostPort,
) -> CommandResult {
    let restore = global.cluster().restore(command.request());
    let (contents, mut record) = restore.load_for_host().await?;
    HostData::create(path)?;
    let data = HostData::take(path, &command.replacement).await?;
    if data.directory.identity()?.is_some() {
        let failure = Failure::failed(format!("{} has a log already", path.display()));
        return Err(failure.next("stop the nodes, and move `log` out of their directories first"));
    }
    let log = data.directory.log();
    let address = host.clone();
    let snapshot = &contents.summary;
    record.is_forced = command.replacement.force;
    let answers = command.replacement.ask(global, &data, host, &[]).await?;
    check_command(host, &mut record, &answers)?;
    let term = last_term(snapshot);
    let create = move || backup::create_host(&log, &address, &contents.machine, &record, term);
    with_progress("restoring", create).await?.map_err(|error| restore.failed(error))?;
    in_use::clear(path);
    command.replacement.report(host, &answers);
    command.bump.explain();
    let file = &command.file;
    let name = &host.to_string();
    match global.output {
        Format::Json => output::json(&SnapshotRestoreOutput {
            file,
            name,
            nodes: 1,
            started: false,
            snapshot: Some(snapshot),
            commands: &[],
        })?,
        Format::Name => output::verbatim(name)?,
        Format::Table => {
            output::line(format!("created a cluster on {host} from {snapshot}"))?;
            output::note("next: start all hosts; the others must have no log, or the same restore");
        }
    }
    Ok(0)
}

async fn start(global: &Global, timeout: Duration) -> Result<(), Failure> {
    let progress = Progress::spinner("starting");
    let supervisor =
        launch::start(&global.cluster().directory()?, &StartOptions::default()).await?;
    let started = launch::wait_for(&supervisor, timeout, launch::has_started).await;
    drop(progress);
    let report = started.map_err(|error| {
        Failure::from(error).suggest(
            "the cluster was created and left as is; check the logs",
            global.command("cluster logs"),
        )
    })?;
    crate::common::health::warn(global, &Diagnosis::of(&report));
    Ok(())
}
