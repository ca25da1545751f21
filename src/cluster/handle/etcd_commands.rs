//! Commands of etcd's programs, reported so that an operator can repeat a rehearsal in production.

use std::fs;

use super::ClusterHandle;
use kvraft_config::etcd::command_file;
use kvraft_types::NodeId;

/// Returns the command with which a member was last started. A node of kvraft has none.
pub fn start_of(cluster: &ClusterHandle, node: NodeId) -> Option<String> {
    let directory = cluster.directory().ok()?;
    let line = fs::read_to_string(command_file(directory.node(node).path())).ok()?;
    Some(line.trim_end().to_owned())
}

/// Reports and returns commands that have run.
pub fn report(cluster: &ClusterHandle, commands: impl IntoIterator<Item = String>) -> Vec<String> {
    commands.into_iter().inspect(|line| cluster.operator.show_command(line)).collect()
}
