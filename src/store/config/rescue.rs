//! Directory in which a node of a local cluster saves its data if it loses its own directory.

use std::path::{Path, PathBuf};

use kvraft_types::ClusterId;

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

/// Returns the directory beside a cluster's that takes its place if it vanishes while it runs.
pub fn outer_rescue_directory(cluster_directory: &Path, cluster: ClusterId) -> PathBuf {
    let name = cluster_directory.file_name().unwrap_or_default().display();
    cluster_directory.with_file_name(format!(".{name}.rescue-{}", cluster.0))
}

impl super::NodeConfig {
    /// Returns this node's directory in the [outer rescue directory](outer_rescue_directory). It
    /// exists only if a supervisor has prepared it.
    pub fn outer_rescue_directory(&self) -> Option<PathBuf> {
        let outer = outer_rescue_directory(self.directory.parent()?.parent()?, self.cluster);
        Some(outer.join("nodes").join(self.node.to_string()))
    }
}
