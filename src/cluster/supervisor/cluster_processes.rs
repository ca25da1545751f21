//! The processes of clusters, found without any file.
//!
//! A user may delete a cluster's directory, or parts of it, while the cluster runs. Each process
//! still has a path in that directory among its arguments. Its working directory shows what has
//! become of the directory since, because the kernel tracks that by inode.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use kvraft_config::etcd::PROCESS_NAME;
use kvraft_config::{ClusterDirectory, ClusterName, Home};
use kvraft_host::process::{Identity, arguments, inode};
use kvraft_types::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Supervisor,
    Relay,
    Node(NodeId),
}

#[derive(Clone, Debug)]
pub struct ClusterProcess {
    pub identity: Identity,
    pub role: Role,
    /// True if the directory in which the process was started has been deleted. Another cluster may
    /// have the same path by now.
    pub is_orphan: bool,
    /// Path of the cluster's directory when the process started.
    directory: PathBuf,
}

/// Returns the role of a process and the directory of its cluster.
fn parse(arguments: &[OsString]) -> Option<(Role, PathBuf)> {
    let program = Path::new(arguments.first()?).file_name()?.to_str()?;
    let value = |option: &str| {
        // The arguments after `--reap` are those of a user's command.
        let mut pairs = arguments.windows(2).take_while(|pair| pair[0] != "--reap");
        let pair = pairs.find(|pair| pair[0] == option)?;
        Some(Path::new(&pair[1]))
    };
    // The path is `<directory>/nodes/<id>/<name>`.
    let of_node = |path: &Path| {
        let node = path.parent()?;
        let id = NodeId(node.file_name()?.to_str()?.parse().ok()?);
        let nodes = node.parent().filter(|nodes| nodes.ends_with("nodes"))?;
        Some((Role::Node(id), nodes.parent()?.to_owned()))
    };
    match program {
        "kvsupd" => match value("--relay") {
            Some(socket) => Some((Role::Relay, socket.parent()?.to_owned())),
            None => Some((Role::Supervisor, value("--directory")?.to_owned())),
        },
        "kvnode" => of_node(value("--config")?),
        PROCESS_NAME => of_node(value("--data-dir")?),
        _ => None,
    }
}

/// Returns the processes of all clusters, except those that have moved with their directory.
fn all() -> io::Result<Vec<ClusterProcess>> {
    let describe = |(identity, (role, directory)): (Identity, (Role, PathBuf))| {
        let working = PathBuf::from(format!("/proc/{}/cwd", identity.pid));
        let current = match role {
            Role::Node(_) => working.join("../.."),
            Role::Supervisor | Role::Relay => working.clone(),
        };
        let is_elsewhere = inode(&current) != inode(&directory);
        let is_deleted = fs::read_link(&working)
            .is_ok_and(|target| target.as_os_str().as_bytes().ends_with(b" (deleted)"));
        let has_moved = is_elsewhere && current.join("cluster.toml").exists();
        let is_orphan = is_elsewhere && is_deleted;
        (!has_moved).then_some(ClusterProcess { identity, role, is_orphan, directory })
    };
    Ok(arguments::select(parse)?.into_iter().filter_map(describe).collect())
}

/// True if the paths lead to the same place, which may not exist any more.
fn is_same_place(one: &Path, other: &Path) -> bool {
    if one == other {
        return true;
    }
    match (inode(one), inode(other), one.parent().zip(other.parent())) {
        (None, None, Some(parents)) => {
            one.file_name() == other.file_name() && is_same_place(parents.0, parents.1)
        }
        (one, other, _) => one.is_some() && one == other,
    }
}

/// Returns the processes that were started for the cluster at this path.
pub fn of(directory: &ClusterDirectory) -> io::Result<Vec<ClusterProcess>> {
    let mut found = all()?;
    found.retain(|it| it.directory.is_absolute() && is_same_place(&it.directory, directory.path()));
    Ok(found)
}

/// Returns the names of the clusters in `home` that have processes.
pub fn clusters_in(home: &Home) -> io::Result<Vec<ClusterName>> {
    let name = |process: ClusterProcess| {
        let parent = process.directory.parent().filter(|parent| parent.is_absolute())?;
        let name = process.directory.file_name()?.to_str()?.parse().ok()?;
        is_same_place(parent, home.path()).then_some(name)
    };
    let mut names: Vec<ClusterName> = all()?.into_iter().filter_map(name).collect();
    names.sort();
    names.dedup();
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_command_lines_of_a_cluster_are_recognised() {
        let parse = |line: &str| parse(&Vec::from_iter(line.split(' ').map(OsString::from)));
        let node = Role::Node(NodeId(2));
        for (line, role) in [
            ("/bin/kvsupd --directory /h/a --until-exit-of 7", Role::Supervisor),
            ("kvsupd --relay /h/a/relay.sock", Role::Relay),
            ("/bin/kvnode run --config /h/a/nodes/2/node.toml", node),
            ("kvraft-etcd --data-dir /h/a/nodes/2/etcd --name x", node),
        ] {
            assert_eq!(parse(line), Some((role, "/h/a".into())), "{line}");
        }
        for line in [
            "vim /bin/kvnode --config /h/a/nodes/2/node.toml",
            "kvnode run --config /h/a/node.toml",
            "kvsupd --reap backup --directory /h/a",
            "etcd --data-dir /h/a/nodes/2/etcd",
        ] {
            assert_eq!(parse(line), None, "{line}");
        }
    }
}
