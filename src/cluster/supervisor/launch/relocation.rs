//! Clusters whose directory was renamed, moved or copied since they last ran.
//!
//! The log contains the paths at which members reach each other, such as
//! `unix:/home/a/cluster/nodes/2/peer.sock`. The directory may then be renamed, moved to another
//! disk, or copied and started beside the original. All of this must work, but two copies must
//! never connect to each other, because they have the same identity and members.
//!
//! # Design
//!
//! The log is not changed. `former-places` in the cluster's directory lists its former paths. Every
//! node maps a socket below one of these paths to the current directory. All other addresses are in
//! `supervisor.json` and are updated before the supervisor starts.
//!
//! A directory is a copy if the same cluster still exists at the former path. A copy discards the
//! processes and faults of the original and gets its own ports. With TCP that is not enough,
//! because the log contains the peers' ports. Such a copy is refused.

use std::fs;
use std::path::{Path, PathBuf};

use super::{LaunchError, failed};
use crate::directory_lock::lock;
use crate::state::{Mode, PortAllocator, StateFile};
use kvraft_config::{
    Address, ClusterConfig, ClusterDirectory, ClusterName, Transport, replace_file,
};
use kvraft_host::process::inode;

/// File with the former paths of the directory, one per line. Nodes read it at their start.
pub const FORMER_PATHS_FILE: &str = "former-places";

/// Updates the files of the cluster in `directory` if it was moved or copied, so that it can start
/// there.
pub fn update_paths(directory: &ClusterDirectory) -> Result<(), LaunchError> {
    let directory = &directory.resolved();
    let Some(mut state) = StateFile::read(directory)? else { return Ok(()) };
    let Some(former) = former_path(directory, &state).filter(|it| it != directory.path()) else {
        return Ok(());
    };
    if inode(&former).is_some_and(|former| Some(former) == inode(directory.path())) {
        return Ok(());
    }
    let is_copy = cluster_exists_at(&former, &state);
    let uses_tcp = state.transport == Transport::Tcp;
    if uses_tcp && is_copy {
        return Err(LaunchError::CopyOverTcp { original: former });
    }
    // If another process holds the lock, it runs the cluster or does the same update.
    let Ok(_lock) = lock(directory) else { return Ok(()) };
    rename(directory, &former).map_err(failed("write the new name into cluster.toml"))?;
    if uses_tcp {
        return Ok(());
    }
    record_former_path(directory, &former).map_err(failed(format!("write {FORMER_PATHS_FILE}")))?;
    for (id, node) in state.nodes.iter_mut().filter(|(_, node)| node.retired.is_none()) {
        let place = directory.node(*id);
        node.peer = Address::Unix(place.socket("peer"));
        node.client = Address::Unix(place.socket("client"));
    }
    if is_copy {
        detach_from_original(&mut state).map_err(failed("get free ports on 127.0.0.1"))?;
    }
    Ok(state.write(&directory.supervisor_json())?)
}

/// Returns the path of the directory when the state file was written. It is derived from the nodes'
/// sockets or, with TCP, from their configuration.
fn former_path(directory: &ClusterDirectory, state: &StateFile) -> Option<PathBuf> {
    // Path: `<directory>/nodes/<id>/…`
    let above = |path: &Path, levels| path.ancestors().nth(levels).map(Path::to_owned);
    state.live().find_map(|(id, node)| match &node.client {
        Address::Unix(path) => above(path, 3),
        Address::Tcp(_) => {
            let text = fs::read_to_string(directory.node(id).node_toml()).ok()?;
            let table: toml::Table = text.parse().ok()?;
            above(Path::new(table.get("directory")?.as_str()?), 2)
        }
    })
}

/// True if the same cluster also exists at `place`, or if that cannot be determined.
fn cluster_exists_at(place: &Path, state: &StateFile) -> bool {
    match ClusterDirectory::at(place).map(|place| StateFile::read(&place)) {
        Ok(Ok(Some(there))) => there.cluster == state.cluster,
        Ok(Ok(None)) => false,
        _ => true,
    }
}

fn record_former_path(directory: &ClusterDirectory, former: &Path) -> std::io::Result<()> {
    let path = directory.path().join(FORMER_PATHS_FILE);
    let mut paths = fs::read_to_string(&path).unwrap_or_default();
    let Some(former) = former.to_str().filter(|it| !paths.lines().any(|place| place == *it)) else {
        return Ok(());
    };
    paths.push_str(former);
    paths.push('\n');
    replace_file(&path, paths.as_bytes())
}

/// Updates the cluster's name if it was the name of the old directory.
fn rename(directory: &ClusterDirectory, former: &Path) -> std::io::Result<()> {
    let name = |path: &Path| path.file_name()?.to_str()?.parse::<ClusterName>().ok();
    let path = directory.cluster_toml();
    let (Some(old), Some(new), Ok(config)) =
        (name(former), name(directory.path()), ClusterConfig::read(&path))
    else {
        return Ok(());
    };
    if old != config.name || old == new {
        return Ok(());
    }
    let text = fs::read_to_string(&path)?;
    let (from, to) = (format!("name = \"{old}\""), format!("name = \"{new}\""));
    replace_file(&path, text.replacen(&from, &to, 1).as_bytes())
}

fn detach_from_original(state: &mut StateFile) -> std::io::Result<()> {
    state.mode = Mode::Down;
    state.supervisor = None;
    state.chaos = Default::default();
    state.clients = Default::default();
    state.ops = None;
    state.ops_addresses = Default::default();
    let mut ports = PortAllocator::default();
    state.http = ports.allocate()?;
    for node in state.nodes.values_mut().filter(|node| node.retired.is_none()) {
        node.process = None;
        node.http = ports.allocate()?;
        node.grpc = Some(ports.allocate()?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::SocketAddr;

    use super::*;
    use kvraft_types::NodeId;

    /// Returns a cluster whose files were written in directory `a`.
    fn written(transport: Transport) -> (tempfile::TempDir, ClusterDirectory) {
        let temporary = tempfile::tempdir().unwrap();
        let directory = ClusterDirectory::at(temporary.path().join("a")).unwrap();
        let mut config = ClusterConfig::new("a".parse().unwrap(), 3);
        config.transport = transport;
        directory.create().unwrap();
        fs::write(directory.cluster_toml(), config.to_commented_toml()).unwrap();
        let state = StateFile::new(&config, &directory).unwrap();
        state.write(&directory.supervisor_json()).unwrap();
        for id in config.node_ids() {
            directory.node(id).create().unwrap();
            state.write_node_config(&config, &directory, id).unwrap();
        }
        (temporary, directory)
    }

    fn read(directory: &ClusterDirectory) -> StateFile {
        let config = ClusterConfig::read(&directory.cluster_toml()).unwrap();
        StateFile::read_or_new(&config, directory).unwrap()
    }

    #[test]
    fn a_moved_cluster_uses_its_new_path_and_keeps_its_ports() {
        let (temporary, directory) = written(Transport::Unix);
        let before = read(&directory);
        update_paths(&directory).unwrap();
        assert_eq!(read(&directory), before, "the cluster has not moved");
        let moved = ClusterDirectory::at(temporary.path().join("b")).unwrap();
        fs::rename(directory.path(), moved.path()).unwrap();
        update_paths(&moved).unwrap();
        let after = read(&moved);
        let (node, old) = (&after.nodes[&NodeId(1)], &before.nodes[&NodeId(1)]);
        assert_eq!((node.http, node.grpc), (old.http, old.grpc));
        assert_eq!(node.peer, Address::Unix(moved.node(NodeId(1)).socket("peer")));
        let paths = fs::read_to_string(moved.path().join(FORMER_PATHS_FILE)).unwrap();
        assert_eq!(paths, format!("{}\n", directory.path().display()));
        assert_eq!(ClusterConfig::read(&moved.cluster_toml()).unwrap().name.as_str(), "b");
    }

    #[test]
    fn a_copy_shares_nothing_with_its_original() {
        let (temporary, directory) = written(Transport::Unix);
        let mut original = read(&directory);
        let process = kvraft_host::process::Identity::of_self().unwrap();
        original.nodes.get_mut(&NodeId(1)).unwrap().process = Some(process);
        original.write(&directory.supervisor_json()).unwrap();
        let copy = ClusterDirectory::at(temporary.path().join("copy")).unwrap();
        copy.create().unwrap();
        for file in ["cluster.toml", "supervisor.json"] {
            fs::copy(directory.path().join(file), copy.path().join(file)).unwrap();
        }
        update_paths(&copy).unwrap();
        let ports = |state: &StateFile| -> BTreeSet<SocketAddr> {
            let nodes = state.nodes.values().flat_map(|node| [Some(node.http), node.grpc]);
            nodes.flatten().chain([state.http]).collect()
        };
        let state = read(&copy);
        assert!(ports(&state).is_disjoint(&ports(&original)), "{state:?}");
        assert!(state.nodes.values().all(|node| node.process.is_none()));
        update_paths(&copy).unwrap();
        assert_eq!(read(&copy), state, "the copy is updated only once");
    }

    #[test]
    fn over_tcp_a_cluster_can_be_moved_and_a_copy_is_refused() {
        let (temporary, directory) = written(Transport::Tcp);
        let before = read(&directory);
        let moved = ClusterDirectory::at(temporary.path().join("b")).unwrap();
        fs::rename(directory.path(), moved.path()).unwrap();
        update_paths(&moved).unwrap();
        assert_eq!(read(&moved), before);
        fs::create_dir(directory.path()).unwrap();
        fs::copy(moved.supervisor_json(), directory.supervisor_json()).unwrap();
        let error = update_paths(&moved).unwrap_err();
        assert!(matches!(error, LaunchError::CopyOverTcp { .. }), "{error}");
    }
}
