//! Commands of etcd's programs, printed so that an operator can repeat a rehearsal in production.

use std::fs;

use super::output;
use kvraft_config::ClusterDirectory;
use kvraft_config::etcd::command_file;
use kvraft_types::NodeId;

/// Prints a command that has run.
pub fn print(line: &str) {
    output::note(format!("$ {line}"));
}

/// Returns the command with which a member was last started. A node of kvraft has none.
pub fn start_of(directory: &ClusterDirectory, node: NodeId) -> Option<String> {
    let line = fs::read_to_string(command_file(directory.node(node).path())).ok()?;
    Some(line.trim_end().to_owned())
}

/// Prints and returns the commands with which these members were last started.
pub fn print_starts(
    directory: &ClusterDirectory,
    nodes: impl IntoIterator<Item = NodeId>,
) -> Vec<String> {
    let lines = nodes.into_iter().filter_map(|node| start_of(directory, node));
    lines.inspect(|line| print(line)).collect()
}
