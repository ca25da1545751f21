//! Data directories for the members of a restored etcd, written by etcd's own tool.
//!
//! etcd also starts from a database alone, but its log then begins at the first entry. A member
//! that joins later replays that log and never receives the restored keys. etcd's own tool begins
//! the log with a snapshot.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::Sender;
use std::{env, io};

use kvraft_config::Address;
use kvraft_config::etcd::{NAME_PREFIX, data_directory, peer_url, shell_line};
use kvraft_host::process::path_search::find_programs;
use kvraft_host::process::spawn::last_lines_of;
use kvraft_supervisor::backup::{BackupError, NewNode};
use kvraft_supervisor::failure::Failure;

/// `etcdutl`, or the `etcdctl` of a version that still restores snapshots.
pub struct RestoreTool {
    pub path: PathBuf,
    /// True if it has `--bump-revision`.
    pub can_bump: bool,
}

impl RestoreTool {
    /// Finds the tool, preferably the one that came with `etcd`.
    pub fn find(etcd: &Path) -> Result<RestoreTool, Failure> {
        let names = ["etcdutl", "etcdctl"].map(PathBuf::from);
        let beside = names.each_ref().map(|name| etcd.with_file_name(name));
        let mut unfit = None;
        for path in find_programs(beside.iter().chain(&names)) {
            let help = command(&path).args(["snapshot", "restore", "--help"]).output();
            let help = help.map(|it| [it.stdout, it.stderr].concat()).unwrap_or_default();
            let help = String::from_utf8_lossy(&help);
            if help.contains("--initial-cluster") {
                return Ok(RestoreTool { path, can_bump: help.contains("--bump-revision") });
            }
            unfit.get_or_insert(path);
        }
        // The `etcdctl` of etcd 3.6 is found, but cannot restore.
        let detail = match unfit {
            Some(tool) => format!(": {} has no `snapshot restore`", tool.display()),
            None => " (before 3.5: etcdctl)".to_owned(),
        };
        Err(Failure::failed(format!("a restore into etcd needs etcdutl{detail}"))
            .next(format!("put the one from etcd's release beside {} or on PATH", etcd.display())))
    }
}

pub fn command(tool: &Path) -> Command {
    let mut command = Command::new(tool);
    // etcdctl reads its flags and the version of its API from variables too.
    command.env_clear().envs(env::var_os("PATH").map(|path| ("PATH", path))).stdin(Stdio::null());
    command
}

/// Snapshot in etcd's format.
pub enum SnapshotFile {
    Path(PathBuf),
    /// File without a name, which the tool gets as its standard input.
    Unnamed(File),
}

/// Restore of one snapshot for each member of a new cluster.
pub struct EtcdRestore {
    pub tool: RestoreTool,
    pub snapshot: SnapshotFile,
    /// Further options of `snapshot restore`.
    pub options: Vec<String>,
    /// True to defragment each member's database afterwards.
    pub defragments: bool,
    /// Gets each command before it runs.
    pub commands: Sender<String>,
}

impl EtcdRestore {
    pub fn write(&self, node: &NewNode<'_>) -> Result<(), BackupError> {
        let path = self.tool.path.clone();
        self.restore(node).map_err(|source| BackupError::Io { what: "restore with", path, source })
    }

    pub fn restore(&self, node: &NewNode<'_>) -> io::Result<()> {
        let data = data_directory(node.directory.path());
        let mut restore = command(&self.tool.path);
        restore.args(["snapshot", "restore"]);
        match &self.snapshot {
            SnapshotFile::Path(path) => restore.arg(path),
            SnapshotFile::Unnamed(file) => restore.arg("/proc/self/fd/0").stdin(file.try_clone()?),
        };
        restore.args(&self.options).args(member_options(node)?).arg("--data-dir").arg(&data);
        self.run(&mut restore)?;
        if self.defragments {
            self.run(command(&self.tool.path).args(["defrag", "--data-dir"]).arg(&data))?;
        }
        Ok(())
    }

    fn run(&self, command: &mut Command) -> io::Result<()> {
        // The receiver is gone only if the caller has stopped waiting.
        let _ = self.commands.send(shell_line(command));
        let output = command.output()?;
        match output.status.success() {
            true => Ok(()),
            false => Err(io::Error::other(reason_of_failure(&output.stderr))),
        }
    }
}

/// Returns the options that give a member its place in the new cluster.
fn member_options(node: &NewNode<'_>) -> io::Result<Vec<String>> {
    let mut options = Vec::new();
    let mut members = Vec::new();
    for member in &node.members.member {
        let name = format!("{NAME_PREFIX}{}", member.id);
        let Address::Tcp(address) = member.address else {
            return Err(io::Error::other(format!("{} is no TCP address", member.address)));
        };
        let url = peer_url(address.port());
        if member.id == node.id {
            options.push(format!("--name={name}"));
            options.push(format!("--initial-advertise-peer-urls={url}"));
        }
        members.push(format!("{name}={url}"));
    }
    options.push(format!("--initial-cluster={}", members.join(",")));
    options.push(format!("--initial-cluster-token={}", node.config.id));
    Ok(options)
}

/// Returns the tool's error, which its log precedes and a stack trace may follow.
fn reason_of_failure(stderr: &[u8]) -> String {
    let text = String::from_utf8_lossy(stderr);
    let is_reason = |line: &&str| {
        ["Error:", "panic:", "fatal error:"].iter().any(|start| line.starts_with(start))
    };
    text.lines().find(is_reason).map_or_else(|| last_lines_of(stderr, 3), str::to_owned)
}
