//! Data directories for the members of a restored etcd.
//!
//! etcd also starts from a database alone, but its log then begins at the first entry. A member
//! that joins later replays that log and never receives the restored keys. etcd's own tool begins
//! the log with a snapshot.

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::{env, io};

use super::contents::Contents;
use super::memory_copy::memory_file;
use super::source::Source;
use crate::failure::Failure;
use crate::units::short_size;
use kvraft_config::etcd::{EtcdSettings, data_directory};
use kvraft_config::quota::DEFAULT_BYTES;
use kvraft_etcd_member::{NAME_PREFIX, peer_url};
use kvraft_process::spawn::last_lines_of;
use kvraft_supervisor::backup::{BackupError, NewNode};

/// Returns the program that restores snapshots, preferably the one that came with etcd.
pub fn find_tool(settings: &EtcdSettings) -> Result<PathBuf, Failure> {
    let path = env::var_os("PATH");
    let beside = settings.binary.parent().map(PathBuf::from);
    let directories = beside.into_iter().chain(path.iter().flat_map(env::split_paths));
    let mut tools = directories.flat_map(|it| [it.join("etcdutl"), it.join("etcdctl")]);
    tools.find(|tool| tool.is_file()).ok_or_else(|| {
        Failure::failed("a restore into etcd needs etcdutl (before 3.5: etcdctl)").next(format!(
            "put it beside {} or on PATH (apt install etcd-server etcd-client)",
            settings.binary.display()
        ))
    })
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
        contents: Contents,
        source: &Source,
    ) -> Result<EtcdSeed, Failure> {
        let failed = |error| Failure::failed(format!("cannot convert the snapshot: {error}"));
        let mut snapshot = memory_file().map_err(failed)?;
        contents.write_for_etcd(source, &mut snapshot).map_err(failed)?;
        let bytes = snapshot.metadata().map_err(failed)?.len();
        let quota = settings.number("quota-backend-bytes").filter(|quota| *quota > 0);
        let quota = quota.unwrap_or(DEFAULT_BYTES);
        if bytes > quota {
            let (size, quota) = (short_size(bytes), short_size(quota));
            let what = format!("the database takes {size}, but etcd's quota is {quota}");
            let advice = format!("raise it: --etcd-flag=--quota-backend-bytes={}", 2 * bytes);
            return Err(Failure::failed(what).next("nothing was created").next(advice));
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
            let url = peer_url(&member.address).map_err(io::Error::other)?;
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
