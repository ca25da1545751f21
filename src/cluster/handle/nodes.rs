//! The nodes of a cluster, as its files list them.

use std::path::{Path, PathBuf};

use super::ClusterHandle;
use kvraft_config::{ClusterConfig, ClusterDirectory, NodeConfig};
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::state::StateFile;
use kvraft_types::NodeId;

pub fn configurations(cluster: &ClusterHandle) -> Result<Vec<NodeConfig>, Failure> {
    let directory = cluster.existing_directory()?;
    directory.check_owner()?;
    let mut found = Vec::new();
    for path in node_files(&directory.nodes()) {
        found
            .push(NodeConfig::read(&path).or_else(|error| derive(&directory, &path).ok_or(error))?);
    }
    if found.is_empty() {
        return Err(cluster.selection.not_running());
    }
    found.sort_by_key(|config| config.node);
    Ok(found)
}

/// Returns what the supervisor has written into the `node.toml` at `path`, and writes there again
/// at the node's next start. So a typo in that file keeps no command from the cluster.
fn derive(directory: &ClusterDirectory, path: &Path) -> Option<NodeConfig> {
    let config = ClusterConfig::read(&directory.cluster_toml()).ok()?;
    let state = StateFile::read(directory).ok()??;
    let (node, _) = state.live().find(|(id, _)| directory.node(*id).node_toml() == path)?;
    state.node_config(&config, directory, node)
}

/// Returns the path of every existing `node.toml`.
fn node_files(nodes: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(nodes).into_iter().flatten().flatten();
    entries.map(|entry| entry.path().join("node.toml")).filter(|path| path.exists()).collect()
}

/// Returns the address of `node`, or else all addresses.
pub fn select_addresses<A: Clone>(
    all: &[(NodeId, A)],
    node: Option<NodeId>,
) -> Result<Vec<A>, Failure> {
    let wanted = all.iter().filter(|(id, _)| node.is_none_or(|node| node == *id));
    let addresses: Vec<A> = wanted.map(|(_, address)| address.clone()).collect();
    match node {
        Some(node) if addresses.is_empty() => Err(not_among(node, all.iter().map(|(id, _)| *id))),
        _ => Ok(addresses),
    }
}

pub fn not_among(node: NodeId, nodes: impl Iterator<Item = NodeId>) -> Failure {
    Failure::usage(format!("there is no node {node}; the nodes are {}", list(nodes)))
}

/// Lists nodes for a message.
pub fn list(nodes: impl IntoIterator<Item = NodeId>) -> String {
    Vec::from_iter(nodes.into_iter().map(|node| node.to_string())).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_an_unknown_node_lists_the_existing_nodes() {
        let all = [(NodeId(1), "unix:/1"), (NodeId(2), "unix:/2")];
        assert_eq!(select_addresses(&all, Some(NodeId(2))).unwrap(), ["unix:/2"]);
        assert_eq!(select_addresses(&all, None).unwrap().len(), 2);
        let error = select_addresses(&all, Some(NodeId(3))).unwrap_err();
        assert!(error.to_string().contains("the nodes are 1, 2"), "{error}");
    }
}
