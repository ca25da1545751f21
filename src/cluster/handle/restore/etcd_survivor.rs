//! A higher revision for the survivor of an etcd, which `--force-new-cluster` cannot give it.
//!
//! Only a restore can, and a restore reads the database without the log. So etcd first applies the
//! log, in a copy of the survivor's data that no client or peer can reach.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::time::timeout;

use super::etcd_tool::{EtcdRestore, RestoreTool, SnapshotFile, command};
use super::logs::warn_of_dropped_alarm;
use crate::ClusterHandle;
use crate::backup_file::memory_file;
use kvraft_config::etcd::{
    EtcdSettings, FORCE_NEW_CLUSTER_FLAG, architecture_variable, data_directory, database_file,
};
use kvraft_config::{ClusterConfig, ClusterDirectory, Members};
use kvraft_replica::hosts::revision_jump::RevisionJump;
use kvraft_supervisor::backup::NewNode;
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::recover::etcd::ForcedRecovery;
use kvraft_types::Revision;

/// Flags with which etcd listens only in its working directory, and saves each write at once.
const REPLAY_FLAGS: [&str; 7] = [
    FORCE_NEW_CLUSTER_FLAG,
    "--listen-peer-urls=unix://peer:0",
    "--listen-client-urls=unix://client:0",
    "--advertise-client-urls=unix://client:0",
    "--backend-batch-limit=1",
    "--logger=zap",
    "--log-level=info",
];

/// Message that etcd logs once it has applied its log.
const READY: &str = "published local member to cluster through raft";

/// Time for that. A survivor has few entries that its database lacks.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(120);

pub struct RaisedSurvivor {
    /// Data directory that takes the place of the survivor's.
    pub data: PathBuf,
    _scratch: TempDir,
}

pub async fn raise_survivor(
    cluster: &ClusterHandle,
    recovery: &ForcedRecovery,
    jump: RevisionJump,
) -> Result<RaisedSurvivor, Failure> {
    let id = recovery.plan.chosen;
    let _progress = cluster.operator.begin(&format!("starting node {id} as a new cluster"));
    let directory = cluster.directory()?;
    let config = ClusterConfig::read(&directory.cluster_toml())?;
    let settings = EtcdSettings::read(directory.path())?.of_member(id);
    let tool = RestoreTool::find(&settings.binary)?;
    let raise = async {
        let scratch = TempDir::with_prefix_in(".recovering-", directory.path())?;
        recovery.copy_survivor(&data_directory(scratch.path())).map_err(io::Error::other)?;
        let applied = timeout(REPLAY_TIMEOUT, apply_log(&settings, scratch.path())).await;
        applied.map_err(|_| io::Error::other("etcd has not applied its log in time"))??;
        let snapshot = raised_snapshot(cluster, &database_file(scratch.path()), jump)?;
        let staging = ClusterDirectory::at(scratch.path()).map_err(io::Error::other)?;
        let members = Members { member: vec![recovery.survivor()] };
        let node = NewNode { id, config: &config, members: &members, directory: staging.node(id) };
        // The commands name temporary files, so nobody could repeat them.
        let (commands, _) = std::sync::mpsc::channel();
        EtcdRestore { tool, snapshot, options: Vec::new(), defragments: false, commands }
            .restore(&node)?;
        Ok(RaisedSurvivor { data: data_directory(node.directory.path()), _scratch: scratch })
    };
    raise.await.map_err(|error: io::Error| {
        let why = format!("cannot raise the survivor's revision, and nothing was changed: {error}");
        Failure::failed(why)
            .next("to recover as etcd does, and issue lost revisions again, pass --keep-revisions")
    })
}

async fn apply_log(settings: &EtcdSettings, node_directory: &Path) -> io::Result<()> {
    let mut etcd = tokio::process::Command::from(command(&settings.binary))
        .args(&settings.flags)
        .args(REPLAY_FLAGS)
        .arg("--data-dir")
        .arg(data_directory(node_directory))
        .envs(architecture_variable(std::env::consts::ARCH))
        .current_dir(node_directory)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(etcd.stderr.take().expect("it is piped")).lines();
    let mut last = String::new();
    while let Some(line) = lines.next_line().await? {
        if line.contains(READY) {
            return etcd.kill().await;
        }
        last = line;
    }
    Err(io::Error::other(format!("etcd does not start with its data: {last}")))
}

fn raised_snapshot(
    cluster: &ClusterHandle,
    database: &Path,
    jump: RevisionJump,
) -> io::Result<SnapshotFile> {
    let (machine, facts) = kvraft_grpc::etcd_snapshot::read(File::open(database)?)?;
    for alarm in facts.alarms {
        warn_of_dropped_alarm(cluster, alarm);
    }
    let amount = jump.amount(machine.revision()).map_err(io::Error::other)?;
    let raised = Revision(machine.revision().0 + amount);
    let mut file = memory_file()?;
    kvraft_grpc::etcd_snapshot::copy(File::open(database)?, Some(raised), &mut file)?;
    Ok(SnapshotFile::Unnamed(file))
}
