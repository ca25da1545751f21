//! The `NODE|DIR` argument of commands that read a node's files.

use std::path::PathBuf;

use crate::Global;
use crate::common::connection;
use crate::failure::Failure;
use kvraft_config::ClusterDirectory;
use kvraft_supervisor::engine::{self, Feature};
use kvraft_types::NodeId;

/// Returns the directory that `argument` selects. `of_node` resolves a node ID. A path selects its
/// `subdirectory` if it has one, and otherwise itself.
pub fn resolve(
    global: &Global,
    argument: &str,
    subdirectory: &str,
    of_node: impl FnOnce(&ClusterDirectory, NodeId) -> Result<PathBuf, Failure>,
) -> Result<PathBuf, Failure> {
    if let Ok(node) = connection::parse_node(argument) {
        let cluster = global.cluster().existing_directory()?;
        engine::of(cluster.path())
            .require(Feature::ReadableFiles, "reading a node's log or recording")?;
        return of_node(&cluster, node);
    }
    let path = PathBuf::from(argument);
    let found = [path.join(subdirectory), path].into_iter().find(|path| path.is_dir());
    found.ok_or_else(|| Failure::usage(format!("{argument} is neither a node ID nor a directory")))
}
