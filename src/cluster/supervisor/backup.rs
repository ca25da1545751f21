//! Backups: inspecting a snapshot file and creating a cluster from it.
//!
//! The file is a snapshot in the format that nodes use
//! ([`snapshot_format`](kvraft_storage::snapshot_format)). It contains the state as of one
//! entry, with checksums, and the cluster and members that it was taken from. So a backup needs no
//! additional data, and it passes the same checks as on a node. `etcdctl snapshot save` gets the
//! same file with an appendix ([`grpc::snapshot`](kvraft_grpc::snapshot)), which is accepted
//! too.
//!
//! # Special cases
//!
//! - *The file is damaged, truncated or of another program.* The whole file is read and checked,
//!   and the state is built and its hash compared, before anything is created.
//! - *The new cluster must not be mixed up with the old one.* It gets its own identity and new
//!   members. The log of each node begins with the snapshot, which is marked with the new members.
//! - *The creation fails halfway.* Everything is created in a separate directory, which no command
//!   treats as a cluster, and renamed in one step at the end.
//! - *The cluster's directory exists and is empty*, for example as a mounted volume. A mount point
//!   cannot be replaced and is on another file system. So everything is created in a subdirectory
//!   and then moved up. `cluster.toml` is moved last, because without it the directory is not a
//!   cluster. The next attempt removes what a failed one left.

pub mod from_log;

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::directory_lock::lock;
use super::engine::EngineSettings;
use super::launch::{FORMER_PATHS_FILE, removal};
use super::offline_log::{self, OfflineError};
use super::state::{Mode, StateError, StateFile};
use crate::failure::Failure;
use kvraft_config::etcd::settings_file;
use kvraft_config::{
    ClusterConfig, ClusterDirectory, ConfigError, Home, HostPort, LayoutError, Members,
    NodeDirectory, create_file, in_use, json_file, new_cluster_id,
};
use kvraft_core_api::SnapshotMetadata;
use kvraft_grpc::snapshot::{self, UnwrapError};
use kvraft_kv::StateMachine;
use kvraft_replica::hosts::enrolment::voters_at;
use kvraft_replica::hosts::generation::GenerationRecord;
use kvraft_storage::snapshot_format::{Item, SNAPSHOT_VERSION, SnapshotDecoder};
use kvraft_storage::{Identity, LogOptions};
use kvraft_types::{ClusterId, LogIndex, NodeId, Revision, Term};

/// Number of bytes per read.
const CHUNK: usize = 1 << 20;

/// Position of the cluster id in the header of a snapshot.
pub const CLUSTER_ID_RANGE: std::ops::Range<usize> = 16..24;

/// Subdirectory in which a cluster is created if its directory already exists.
const RESTORING: &str = ".restoring";

/// Error that prevents a backup from being read or restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("cannot {what} {}: {source}", path.display())]
    Io { what: &'static str, path: PathBuf, source: io::Error },
    #[error("{} is not a usable snapshot: {what}", path.display())]
    Damaged { path: PathBuf, what: String },
    #[error("a cluster already exists in {}", path.display())]
    Exists { path: PathBuf },
    #[error("{} exists and is not an empty directory", path.display())]
    Occupied { path: PathBuf },
    #[error(transparent)]
    Layout(#[from] LayoutError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Offline(#[from] OfflineError),
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Failure {
        Failure::failed(error.to_string())
    }
}

fn io_error(what: &'static str, path: &Path) -> impl Fn(io::Error) -> BackupError {
    let path = path.to_owned();
    move |source| BackupError::Io { what, path: path.clone(), source }
}

/// Description of a snapshot file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BackupInfo {
    pub bytes: u64,
    pub format_version: u32,
    /// Cluster that the snapshot was taken from.
    pub cluster: ClusterId,
    /// Index of the last entry that the snapshot covers…
    pub index: LogIndex,
    /// …and the term of that entry.
    pub term: Term,
    pub voters: Vec<NodeId>,
    pub learners: Vec<NodeId>,
    pub revision: Revision,
    pub keys: u64,
    pub sessions: u64,
    /// Hash of the state, in hexadecimal.
    pub state_hash: String,
}

/// Incremental check of a snapshot of any cluster.
#[derive(Default)]
pub struct SnapshotVerifier {
    /// Beginning of the file, buffered until it contains the cluster id.
    head: Vec<u8>,
    decoder: Option<SnapshotDecoder>,
    cluster: ClusterId,
}

impl SnapshotVerifier {
    /// Checks the next bytes and passes their contents to `sink`.
    ///
    /// # Errors
    /// Returns a description of the damage and its position.
    pub fn push(
        &mut self,
        bytes: &[u8],
        sink: &mut dyn FnMut(Item) -> Result<(), String>,
    ) -> Result<(), String> {
        let decoder = match &mut self.decoder {
            Some(decoder) => {
                decoder.push(bytes);
                decoder
            }
            None => {
                self.head.extend_from_slice(bytes);
                let Some(cluster) = self.head.get(CLUSTER_ID_RANGE) else { return Ok(()) };
                let cluster = cluster.try_into().map(u64::from_le_bytes).unwrap_or_default();
                self.cluster = ClusterId(cluster);
                let decoder = self.decoder.insert(SnapshotDecoder::new(self.cluster));
                decoder.push(&std::mem::take(&mut self.head));
                decoder
            }
        };
        while let Some(item) = decoder.item().map_err(|damage| damage.to_string())? {
            sink(item)?;
        }
        Ok(())
    }

    /// Checks that the file ends where it should.
    pub fn finish(&self) -> Result<(), String> {
        match &self.decoder {
            Some(decoder) => decoder.finish().map_err(|damage| damage.to_string()),
            None => Err(format!("it is cut off after {} bytes", self.head.len())),
        }
    }
}

/// Returns the id that the backups of the cluster in `directory` carry. A fork or a copy has the id
/// of its original, whose backups it must never delete. So a directory that came from another place
/// adds its own inode and time of creation.
pub fn identity_in_backups(cluster: ClusterId, directory: &Path) -> ClusterId {
    match fs::metadata(directory) {
        Ok(found) if directory.join(FORMER_PATHS_FILE).exists() => {
            ClusterId(cluster.0 ^ found.ino() ^ in_use::creation_nanos(&found))
        }
        _ => cluster,
    }
}

/// Opens the snapshot at `path`, without the appendix for etcd clients.
fn open(path: &Path) -> Result<io::Take<File>, BackupError> {
    let file = File::open(path).map_err(io_error("read", path))?;
    match snapshot::unwrap(&file) {
        Ok(length) => Ok(file.take(length.unwrap_or(u64::MAX))),
        Err(UnwrapError::Io(error)) => Err(io_error("read", path)(error)),
        Err(error) => {
            let (path, what) = (path.to_owned(), error.to_string());
            Err(BackupError::Damaged { path, what })
        }
    }
}

/// Reads the file at `path` in chunks. Returns its length.
fn read(
    path: &Path,
    mut take: impl FnMut(&[u8]) -> Result<(), BackupError>,
) -> Result<u64, BackupError> {
    let failed = io_error("read", path);
    let mut file = open(path)?;
    let mut buffer = vec![0; CHUNK];
    let mut total = 0;
    loop {
        let count = match file.read(&mut buffer) {
            Ok(0) => return Ok(total),
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(failed(error)),
        };
        total += count as u64;
        take(&buffer[..count])?;
    }
}

/// Reads and checks the whole file at `path`, and returns its description and its state.
pub fn load(path: &Path) -> Result<(BackupInfo, StateMachine), BackupError> {
    let damaged = |what: String| BackupError::Damaged { path: path.to_owned(), what };
    let mut check = SnapshotVerifier::default();
    let mut mark = None;
    let mut restore = StateMachine::new().restore();
    let mut sink = |item| match item {
        Item::Mark(found) => {
            mark = Some(found);
            Ok(())
        }
        Item::Part(part) => restore.take(&part).map_err(|error| error.to_string()),
    };
    let bytes = read(path, |bytes| check.push(bytes, &mut sink).map_err(damaged))?;
    check.finish().map_err(damaged)?;
    let machine = restore.finish().map_err(|error| damaged(error.to_string()))?;
    let SnapshotMetadata { index, term, configuration } =
        mark.ok_or_else(|| damaged("it has no header".into()))?;
    if machine.applied_index() != index {
        let applied = machine.applied_index();
        return Err(damaged(format!("its state is at entry {applied} instead of {index}")));
    }
    let info = BackupInfo {
        bytes,
        format_version: SNAPSHOT_VERSION,
        cluster: check.cluster,
        index,
        term,
        voters: configuration.voters.into_iter().collect(),
        learners: configuration.learners.into_iter().collect(),
        revision: machine.revision(),
        keys: machine.keys(),
        sessions: machine.sessions(),
        state_hash: format!("{:032x}", machine.state_hash()),
    };
    Ok((info, machine))
}

/// Checks that the cluster that `config` describes can be created.
pub fn check_destination(home: &Home, config: &ClusterConfig) -> Result<(), BackupError> {
    let directory = home.cluster(&config.name);
    directory.check_owner()?;
    if directory.cluster_toml().exists() {
        return Err(BackupError::Exists { path: directory.path().to_owned() });
    }
    if directory.path().exists() && !is_vacant(&directory)? {
        return Err(BackupError::Occupied { path: directory.path().to_owned() });
    }
    config.validate().map_err(|message| ConfigError::wrong(&directory.cluster_toml(), message))?;
    Ok(())
}

/// Node of a cluster that is being restored.
pub struct NewNode<'a> {
    pub id: NodeId,
    pub config: &'a ClusterConfig,
    pub members: &'a Members,
    pub directory: NodeDirectory,
}

impl NewNode<'_> {
    /// Creates a log that begins with the state of `machine`, in `term`.
    pub fn write_log(&self, machine: &StateMachine, term: Term) -> Result<(), BackupError> {
        let configuration = self.members.configuration();
        let mark = SnapshotMetadata { index: machine.applied_index(), term, configuration };
        let identity = Identity { cluster: self.config.id, node: self.id };
        let segment_bytes = self.config.node_settings(self.id).segment_bytes;
        seed_log(&self.directory.log_directory(), identity, segment_bytes, &mark, machine)
    }
}

type SeedNode<'a> = &'a mut dyn FnMut(NewNode<'_>) -> Result<(), BackupError>;

/// Creates the cluster that `config` describes, without starting it. `seed` writes the data of each
/// node. After an error, nothing remains.
pub fn create_cluster(
    home: &Home,
    config: &ClusterConfig,
    engine: &EngineSettings,
    seed: SeedNode<'_>,
) -> Result<(), BackupError> {
    check_destination(home, config)?;
    let directory = home.cluster(&config.name);
    let mut make =
        |staging: &ClusterDirectory| write_files(&directory, staging, config, engine, seed);
    match directory.path().exists() {
        true => fill(&directory, &mut make),
        false => create(home, &directory, config, &mut make),
    }
}

type WriteFiles<'a> = &'a mut dyn FnMut(&ClusterDirectory) -> Result<(), BackupError>;

/// Creates the cluster's directory atomically: other processes see either all of it or nothing.
fn create(
    home: &Home,
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    make: WriteFiles<'_>,
) -> Result<(), BackupError> {
    let prefix = format!(".{}.restoring-", config.name);
    remove_abandoned(home, &prefix);
    let staging = home.path().join(format!("{prefix}{}", std::process::id()));
    let staging = ClusterDirectory::at(staging)?;
    let made = make(&staging).and_then(|()| {
        fs::rename(staging.path(), directory.path()).map_err(|error| match error.kind() {
            io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::AlreadyExists => {
                BackupError::Exists { path: directory.path().to_owned() }
            }
            _ => io_error("create", directory.path())(error),
        })?;
        sync_directory(home.path())
    });
    if made.is_err() {
        let _ = fs::remove_dir_all(staging.path());
    }
    made
}

/// Frees the space of restores that were killed. Their directories are named `prefix` and a pid.
fn remove_abandoned(home: &Home, prefix: &str) {
    for entry in fs::read_dir(home.path()).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let pid = name.to_str().and_then(|name| name.strip_prefix(prefix)?.parse().ok());
        if pid.is_some_and(|pid| matches!(kvraft_host::process::Identity::of(pid), Ok(None))) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

/// True if a cluster can be restored into an existing directory: it is empty or contains only the
/// remains of a failed attempt.
fn is_vacant(directory: &ClusterDirectory) -> Result<bool, BackupError> {
    let path = directory.path();
    let remains = restored_paths(directory);
    let allowed = if path.join(RESTORING).exists() { &remains[..] } else { &[] };
    removal::contains_only(path, allowed).map_err(io_error("list", path))
}

/// Returns everything that a restore creates before `cluster.toml`. The staging directory is last,
/// because it marks the others as remains.
fn restored_paths(directory: &ClusterDirectory) -> [PathBuf; 5] {
    let [nodes, staging] = ["nodes", RESTORING].map(|name| directory.path().join(name));
    let engine = settings_file(directory.path());
    [engine, directory.members_toml(), directory.supervisor_json(), nodes, staging]
}

fn remove_remains(directory: &ClusterDirectory) -> io::Result<()> {
    restored_paths(directory).iter().try_for_each(|path| removal::remove_entry(path).map(drop))
}

/// Creates a cluster in an existing directory. See the [module](self).
fn fill(directory: &ClusterDirectory, make: WriteFiles<'_>) -> Result<(), BackupError> {
    let path = directory.path();
    let occupied = || BackupError::Occupied { path: path.to_owned() };
    let _lock = lock(directory).map_err(|_| occupied())?;
    // The directory was not locked during the first check.
    if !is_vacant(directory)? {
        return Err(occupied());
    }
    remove_remains(directory).map_err(io_error("clean up", path))?;
    let inside = ClusterDirectory::at(path.join(RESTORING))?;
    let made = make(&inside).and_then(|()| {
        let failed = io_error("move the restored files out of", inside.path());
        for entry in fs::read_dir(inside.path()).map_err(&failed)? {
            let entry = entry.map_err(&failed)?;
            if entry.path() != inside.cluster_toml() {
                fs::rename(entry.path(), path.join(entry.file_name())).map_err(&failed)?;
            }
        }
        sync_directory(path)?;
        // Use a link, because a rename would replace a `cluster.toml` that another process created
        // meanwhile.
        fs::hard_link(inside.cluster_toml(), directory.cluster_toml()).map_err(&failed)
    });
    made.inspect_err(|_| drop(remove_remains(directory)))?;
    fs::remove_dir_all(inside.path()).map_err(io_error("remove", inside.path()))?;
    sync_directory(path)
}

fn sync_directory(directory: &Path) -> Result<(), BackupError> {
    let synced = File::open(directory).and_then(|directory| directory.sync_all());
    synced.map_err(io_error("sync", directory))
}

/// Writes all files of the cluster in `directory` into `staging`.
fn write_files(
    directory: &ClusterDirectory,
    staging: &ClusterDirectory,
    config: &ClusterConfig,
    engine: &EngineSettings,
    seed: SeedNode<'_>,
) -> Result<(), BackupError> {
    staging.create()?;
    let write = |path: PathBuf, text: String| {
        create_file(&path, text.as_bytes()).map_err(io_error("write", &path))
    };
    write(staging.cluster_toml(), config.to_commented_toml())?;
    engine.save(staging.path()).map_err(io_error("write", &settings_file(staging.path())))?;
    let mut state = StateFile::new(config, directory)?;
    state.mode = Mode::Down;
    let members = state.members();
    write(staging.members_toml(), members.to_commented_toml())?;
    for (&id, record) in &mut state.nodes {
        let directory = staging.node(id);
        directory.create()?;
        seed(NewNode { id, config, members: &members, directory })?;
        record.initialised = true;
    }
    Ok(state.write(&staging.supervisor_json())?)
}

/// Creates a `log` that begins with the state of `machine`.
fn seed_log(
    log: &Path,
    identity: Identity,
    segment_bytes: u64,
    mark: &SnapshotMetadata,
    machine: &StateMachine,
) -> Result<(), BackupError> {
    let mut parts = machine.snapshot();
    offline_log::seed(log, identity, segment_bytes, mark, &mut || Ok(parts.next()))?;
    Ok(())
}

/// Creates the `log` of a standalone node from a state whose origin `record` describes. The node is
/// the only voter of a new cluster, at `host`. The log must not exist, or be empty.
pub fn create_host(
    log: &Path,
    host: &HostPort,
    machine: &StateMachine,
    record: &GenerationRecord,
    term: Term,
) -> Result<(), BackupError> {
    let identity = Identity { cluster: new_cluster_id(), node: NodeId(1) };
    let configuration = voters_at([(identity.node, host)]);
    let mark = SnapshotMetadata { index: machine.applied_index(), term, configuration };
    let staging = log.with_file_name(RESTORING);
    removal::remove_entry(&staging).map_err(io_error("remove", &staging))?;
    let made = seed_log(&staging, identity, LogOptions::default().segment_bytes, &mark, machine)
        .and_then(|()| {
            json_file::write(&staging.join(GenerationRecord::FILE), record)
                .and_then(|()| fs::rename(&staging, log))
                .map_err(io_error("create", log))
        });
    made.inspect_err(|_| drop(fs::remove_dir_all(&staging)))?;
    sync_directory(log.parent().unwrap_or(log))
}

#[cfg(test)]
mod tests;
