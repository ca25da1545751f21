//! Directory in which a node of a local cluster saves its data if it loses its own directory.

use std::path::{Path, PathBuf};

/// Returns the rescue directory of a node, or `None` if the node belongs to no local cluster.
pub fn rescue_directory(node_directory: &Path) -> Option<PathBuf> {
    let cluster = node_directory.parent().filter(|it| it.ends_with("nodes"))?.parent()?;
    let name = node_directory.file_name()?;
    cluster.join("cluster.toml").exists().then(|| cluster.join("rescue").join(name))
}

/// Returns the directory with the saved files. It exists only until the node's next start.
pub fn rescued_files(rescue_directory: &Path) -> PathBuf {
    rescue_directory.join("files")
}
