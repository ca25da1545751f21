//! Data directories for the members of a restored etcd.
//!
//! etcd also starts from a database alone, but its log then begins at the first entry. A member
//! that joins later replays that log and never receives the restored keys. etcd's own tool begins
//! the log with a snapshot.

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::{env, io};

use crate::backup::{BackupError, NewNode};
use kvraft_config::Address;
use kvraft_config::etcd::{EtcdSettings, NAME_PREFIX, data_directory, peer_url};
use kvraft_config::quota::DEFAULT_BYTES;
use kvraft_process::spawn::last_lines_of;
use kvraft_text::units::short_size;

/// Reason why a backup cannot be restored into an etcd.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("a restore into etcd needs etcdutl (before 3.5: etcdctl)")]
    NoTool { etcd: PathBuf },
    #[error("cannot convert the snapshot: {0}")]
    Conversion(io::Error),
    #[error(
        "the database takes {}, but etcd's quota is {}",
        short_size(*bytes),
        short_size(*quota)
    )]
    OverQuota { bytes: u64, quota: u64 },
}

/// Returns the program that restores snapshots, preferably the one that came with etcd.
pub fn find_tool(settings: &EtcdSettings) -> Result<PathBuf, RestoreError> {
    let path = env::var_os("PATH");
    let beside = settings.binary.parent().map(PathBuf::from);
    let directories = beside.into_iter().chain(path.iter().flat_map(env::split_paths));
    let mut tools = directories.flat_map(|it| [it.join("etcdutl"), it.join("etcdctl")]);
    let tool = tools.find(|tool| tool.is_file());
    tool.ok_or_else(|| RestoreError::NoTool { etcd: settings.binary.clone() })
}

/// Snapshot in etcd's format, and the program that turns it into data directories.
pub struct EtcdSeed {
    tool: PathBuf,
    snapshot: File,
}

impl EtcdSeed {
    pub fn new(
        tool: PathBuf,
        settings: &EtcdSettings,
        snapshot: File,
    ) -> Result<EtcdSeed, RestoreError> {
        let bytes = snapshot.metadata().map_err(RestoreError::Conversion)?.len();
        let quota = settings.number("quota-backend-bytes").filter(|quota| *quota > 0);
        let quota = quota.unwrap_or(DEFAULT_BYTES);
        if bytes > quota {
            return Err(RestoreError::OverQuota { bytes, quota });
        }
        Ok(EtcdSeed { tool, snapshot })
    }

    pub fn write(&self, node: &NewNode<'_>) -> Result<(), BackupError> {
        let failed =
            |source| BackupError::Io { what: "restore with", path: self.tool.clone(), source };
        self.run_tool(node).map_err(failed)
    }

    fn run_tool(&self, node: &NewNode<'_>) -> io::Result<()> {
        let mut command = Command::new(&self.tool);
        command.args(["snapshot", "restore", "/proc/self/fd/0"]).stdin(self.snapshot.try_clone()?);
        // etcdctl reads its flags and the version of its API from variables too.
        command.env_clear().envs(env::var_os("PATH").map(|path| ("PATH", path)));
        let mut members = Vec::new();
        for member in &node.members.member {
            let name = format!("{NAME_PREFIX}{}", member.id);
            let Address::Tcp(address) = member.address else {
                return Err(io::Error::other(format!("{} is no TCP address", member.address)));
            };
            let url = peer_url(address.port());
            if member.id == node.id {
                command.args(["--name", &name, "--initial-advertise-peer-urls", &url]);
            }
            members.push(format!("{name}={url}"));
        }
        command.args(["--initial-cluster", &members.join(",")]);
        command.args(["--initial-cluster-token", &node.config.id.to_string()]);
        let output =
            command.arg("--data-dir").arg(data_directory(node.directory.path())).output()?;
        if !output.status.success() {
            let reason = last_lines_of(&output.stderr, 3);
            return Err(io::Error::other(format!("{}: {reason}", output.status)));
        }
        Ok(())
    }
}
