//! The directory of a standalone node.
//!
//! Besides the files of any node, it contains `host.json`: the number of an empty disk, or the
//! membership that its log belongs to.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use kvraft_config::{Address, HostPort, json_file};
use kvraft_replica::hosts::generation::GenerationRecord;
use kvraft_replica::hosts::{Founder, MemberState};
use kvraft_storage::Identity;
use kvraft_storage::format::{HEADER_LEN, SegmentHeader, parse_segment_name};
use kvraft_text::unix_millis;
use kvraft_types::{ClusterId, NodeId};

/// Name of the file in the node's directory.
pub const FAULTS_FILE: &str = "faults.json";

/// Name of the ledger's file in the node's directory.
pub const LEDGER_FILE: &str = "fault-ledger.json";

/// Reason why a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    #[error("{0}")]
    Refused(String),
    #[error("cannot {what} {}: {source}", path.display())]
    File { what: &'static str, path: PathBuf, source: io::Error },
}

impl DataError {
    pub fn file(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataError {
        move |source| DataError::File { what, path: path.to_owned(), source }
    }
}

/// Place of a host in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub host: HostPort,
    /// Record of the founding, if this node took part in it.
    pub founders: Vec<Founder>,
}

impl Membership {
    /// Describes the member without asking its node.
    pub fn describe(&self, record: &GenerationRecord) -> MemberState {
        let (Membership { cluster, node, founders, .. }, generation) =
            (self.clone(), record.generation.clone());
        MemberState { cluster, node, founders, generation, ..MemberState::default() }
    }

    pub fn identity(&self) -> Identity {
        Identity { cluster: self.cluster, node: self.node }
    }
}

/// Contents of `host.json`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum HostRecord {
    Empty { disk: u64 },
    Member(Membership),
}

/// Directory of a standalone node.
#[derive(Clone, Debug)]
pub struct DataDirectory(PathBuf);

/// Keeps the node from running until it is dropped.
#[derive(Debug)]
pub struct MaintenanceLock {
    _file: File,
}

impl DataDirectory {
    /// Directory that the packages use.
    pub const DEFAULT: &str = "/var/lib/kvraft/data";

    pub fn at(path: &Path) -> Result<DataDirectory, DataError> {
        Ok(DataDirectory(std::path::absolute(path).map_err(DataError::file("find", path))?))
    }

    pub fn create(&self) -> Result<(), DataError> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.0);
        let parent = self.0.parent().unwrap_or(&self.0);
        let synced = created.and_then(|()| File::open(parent)?.sync_all());
        synced.map_err(DataError::file("create", &self.0))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub fn log(&self) -> PathBuf {
        self.0.join("log")
    }

    pub fn control_socket(&self) -> Address {
        Address::Unix(self.0.join("control.sock"))
    }

    /// Refuses a directory whose data an empty store would hide.
    pub fn check_unused(&self) -> Result<(), DataError> {
        const ETCD: &str = "the data of etcd, which kvraft cannot read";
        let signs = [
            ("member/wal", ETCD),
            ("member/snap", ETCD),
            ("snap/db", ETCD),
            ("default/member/wal", ETCD),
            ("default.etcd", ETCD),
            ("cluster.toml", "a cluster for `kvctl cluster up`"),
            ("data/host.json", "the directory of a node, in `data`"),
        ];
        match signs.iter().find(|(sign, _)| self.0.join(sign).exists()) {
            Some((_, what)) if !self.0.join("host.json").exists() && self.identity()?.is_none() => {
                let path = self.0.display();
                Err(DataError::Refused(format!("{path} contains {what}: give another --data")))
            }
            _ => Ok(()),
        }
    }

    /// Returns the owner of the log, or `None` if there is no log.
    pub fn identity(&self) -> Result<Option<Identity>, DataError> {
        let log = self.log();
        let entries = match fs::read_dir(&log) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other.and_then(Iterator::collect::<io::Result<Vec<_>>>),
        };
        let mut segments = entries.map_err(DataError::file("read", &log))?;
        segments.retain(|entry| parse_segment_name(&entry.file_name().to_string_lossy()).is_some());
        for segment in &segments {
            let (path, mut header) = (segment.path(), Vec::new());
            let read = File::open(&path)
                .and_then(|it| it.take(HEADER_LEN as u64).read_to_end(&mut header));
            read.map_err(DataError::file("read", &path))?;
            if let Ok(header) = SegmentHeader::decode(&header) {
                return Ok(Some(header.identity));
            }
        }
        match (segments.is_empty(), self.membership()?) {
            (true, _) => Ok(None),
            // Recovery repairs the headers, or explains the damage.
            (false, Some(membership)) => Ok(Some(membership.identity())),
            (false, None) => Err(DataError::Refused(format!(
                "{} is damaged or from a newer version. If the other hosts have a quorum, move it \
                 away, and this host joins again",
                log.display()
            ))),
        }
    }

    /// A damaged file counts as missing, which is safe: the log names its owner, and a new number
    /// makes an empty disk count as another one.
    fn record(&self) -> Result<Option<HostRecord>, DataError> {
        let path = self.0.join("host.json");
        match fs::read(&path) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(DataError::file("read", &path)(error)),
        }
    }

    fn write(&self, record: &HostRecord) -> Result<(), DataError> {
        let path = self.0.join("host.json");
        json_file::write(&path, record).map_err(DataError::file("write", &path))
    }

    pub fn generation(&self) -> Result<GenerationRecord, DataError> {
        let path = self.log().join(GenerationRecord::FILE);
        json_file::read(&path).map_err(DataError::file("read", &path))
    }

    pub fn set_generation(&self, record: &GenerationRecord) -> Result<(), DataError> {
        let path = self.log().join(GenerationRecord::FILE);
        json_file::write(&path, record).map_err(DataError::file("write", &path))
    }

    pub fn membership(&self) -> Result<Option<Membership>, DataError> {
        Ok(match self.record()? {
            Some(HostRecord::Member(membership)) => Some(membership),
            _ => None,
        })
    }

    /// Records the membership, and so discards the disk's number. The node must not run before.
    pub fn set_membership(&self, membership: &Membership) -> Result<(), DataError> {
        self.write(&HostRecord::Member(membership.clone()))
    }

    /// Returns the number of a disk without a log. It is new unless the disk never had one.
    pub fn disk_number(&self) -> Result<u64, DataError> {
        if let Some(HostRecord::Empty { disk }) = self.record()? {
            return Ok(disk);
        }
        let disk = rand::random();
        self.write(&HostRecord::Empty { disk }).map(|()| disk)
    }

    /// Renames the log if it contains anything, and returns its new path. Removes injected faults,
    /// because they belong to the log's owner.
    pub fn set_log_aside(&self) -> Result<Option<PathBuf>, DataError> {
        for name in [FAULTS_FILE, LEDGER_FILE] {
            let _ = fs::remove_file(self.0.join(name));
        }
        if !fs::read_dir(self.log()).is_ok_and(|mut entries| entries.next().is_some()) {
            return Ok(None);
        }
        let aside = self.0.join(format!("former-log-{}", unix_millis()));
        let renamed = fs::rename(self.log(), &aside).and_then(|()| File::open(&self.0)?.sync_all());
        renamed.map(|()| Some(aside)).map_err(DataError::file("rename", &self.log()))
    }

    /// Returns the free space of the volume in bytes, if it is known.
    pub fn free_bytes(&self) -> Option<u64> {
        rustix::fs::statvfs(&self.0).ok().map(|it| it.f_bavail.saturating_mul(it.f_frsize))
    }

    /// Makes the node wait instead of running or exiting, from its next start or stop on. A process
    /// in a container can then change the log, although the container ends with the node.
    pub fn begin_maintenance(&self) -> Result<MaintenanceLock, DataError> {
        let path = self.maintenance_file();
        let locked = File::create(&path).and_then(|file| file.lock().map(|()| file));
        Ok(MaintenanceLock { _file: locked.map_err(DataError::file("lock", &path))? })
    }

    pub fn is_in_maintenance(&self) -> bool {
        File::open(self.maintenance_file()).is_ok_and(|file| file.try_lock_shared().is_err())
    }

    fn maintenance_file(&self) -> PathBuf {
        self.0.join("maintenance.lock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_keeps_its_number_only_until_it_has_been_a_member() {
        let directory = tempfile::tempdir().unwrap();
        let data = DataDirectory::at(directory.path()).unwrap();
        let first = data.disk_number().unwrap();
        assert_eq!(data.disk_number().unwrap(), first);
        let host = HostPort::parse("h1", 1).unwrap();
        let (cluster, node) = (ClusterId(1), NodeId(1));
        data.set_membership(&Membership { cluster, node, host, founders: Vec::new() }).unwrap();
        // Only the log is lost.
        assert_eq!(data.identity().unwrap(), None);
        assert_ne!(data.disk_number().unwrap(), first);
    }
}
