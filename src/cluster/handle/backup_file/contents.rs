//! Verified contents of a snapshot of kvraft or of etcd.

use std::fs::File;
use std::path::Path;
use std::{fmt, io};

use serde::Serialize;

use super::source::Source;
use kvraft_grpc::etcd_snapshot::EtcdFacts;
use kvraft_kv::StateMachine;
use kvraft_supervisor::backup::{self, BackupError, BackupInfo};
use kvraft_supervisor::failure::Failure;
use kvraft_text::units::short_size;
use kvraft_types::{ClusterId, Revision};

pub struct Contents {
    pub summary: Summary,
    pub machine: StateMachine,
}

/// Description of a snapshot, as in JSON output.
#[derive(Clone, Serialize)]
pub struct Summary {
    #[serde(flatten)]
    pub info: BackupInfo,
    pub compacted_revision: Revision,
    pub leases: u64,
    pub users: usize,
    pub roles: usize,
    pub auth_enabled: bool,
    /// Size of the state as kvraft's quota counts it.
    pub stored_bytes: u64,
    /// `None` for a snapshot of kvraft.
    pub etcd: Option<EtcdFacts>,
}

impl Contents {
    pub fn load(source: &Source) -> Result<Contents, BackupError> {
        source.read(|path| {
            // Reading from a pipe would take bytes away from its next reader.
            if !(path.is_file()
                && File::open(path).is_ok_and(kvraft_grpc::etcd_snapshot::has_magic))
            {
                return backup::load(path).map(|(info, state)| Contents::new(info, state, None));
            }
            Contents::of_etcd(path).map_err(|source| match source.kind() {
                io::ErrorKind::InvalidData => {
                    BackupError::Damaged { path: path.to_owned(), what: source.to_string() }
                }
                _ => BackupError::Io { what: "read", path: path.to_owned(), source },
            })
        })
    }

    fn of_etcd(path: &Path) -> io::Result<Contents> {
        let file = File::open(path)?;
        let (machine, etcd) = kvraft_grpc::etcd_snapshot::read(&file)?;
        let info = BackupInfo {
            bytes: file.metadata()?.len(),
            format_version: 0,
            cluster: ClusterId(0),
            index: machine.applied_index(),
            term: etcd.term.unwrap_or_default(),
            voters: Vec::new(),
            learners: Vec::new(),
            revision: machine.revision(),
            keys: machine.keys(),
            sessions: 0,
            state_hash: format!("{:032x}", machine.state_hash()),
        };
        Ok(Contents::new(info, machine, Some(etcd)))
    }

    fn new(info: BackupInfo, machine: StateMachine, etcd: Option<EtcdFacts>) -> Contents {
        let summary = Summary {
            info,
            compacted_revision: machine.compacted_revision(),
            leases: machine.leases(),
            users: machine.auth().user_names().len(),
            roles: machine.auth().role_names().len(),
            auth_enabled: machine.auth().is_enabled(),
            stored_bytes: machine.size(),
            etcd,
        };
        Contents { summary, machine }
    }

    /// Writes the contents of `source` in etcd's format, and returns their length.
    pub fn write_for_etcd(&self, source: &Source, file: &mut File) -> io::Result<u64> {
        if self.summary.etcd.is_some() {
            let bumped =
                Some(self.machine.revision()).filter(|it| *it > self.summary.info.revision);
            return kvraft_grpc::etcd_snapshot::copy(File::open(source.path())?, bumped, file);
        }
        kvraft_grpc::etcd_snapshot::write(&self.machine, file)
    }
}

impl Summary {
    /// Returns a warning about a usable backup.
    pub fn caveat(&self) -> Option<&'static str> {
        self.etcd.as_ref().is_some_and(|etcd| !etcd.has_checksum).then_some(
            "the file has no checksum, so damage can go unnoticed, and a copy of member/snap/db \
             can lack the latest writes: prefer `snapshot save`",
        )
    }

    /// Returns what [`Contents::write_for_etcd`] loses. Authentication may be lost only on request.
    pub fn check_conversion(&self, drops_auth: bool) -> Result<Option<&'static str>, Failure> {
        if self.etcd.is_some() || drops_auth {
            return Ok(None);
        }
        if self.auth_enabled {
            let why = "the backup requires logins, but its users cannot be converted: etcd would \
                       allow every request";
            return Err(Failure::failed(why)
                .next("pass --drop-auth, and add the users to etcd before clients can reach it"));
        }
        Ok((self.users + self.roles > 0).then_some("users and roles are not converted"))
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BackupInfo { bytes, index, term, keys, revision, .. } = self.info;
        let owner = if self.etcd.is_some() { "etcd's " } else { "" };
        write!(f, "{} of {owner}state as of entry {index}", short_size(bytes))?;
        if self.etcd.as_ref().is_none_or(|etcd| etcd.term.is_some()) {
            write!(f, " (term {term})")?;
        }
        write!(f, ": {keys} keys at revision {revision}")
    }
}
