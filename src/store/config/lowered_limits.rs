//! Lowered limits with which the nodes of a temporary cluster start.

use std::io;
use std::path::Path;

use crate::replace_file;
use kvraft_limits::Limits;

/// Environment variable from which `kvnode` takes its limits.
pub const VARIABLE: &str = "KVRAFT_LIMITS";

const FILE: &str = "limits";

/// Returns the value of [`VARIABLE`] for the cluster in a directory, if it has one of its own.
pub fn of_cluster(cluster_directory: &Path) -> Option<String> {
    std::fs::read_to_string(cluster_directory.join(FILE)).ok()
}

pub fn save(cluster_directory: &Path, limits: &Limits) -> io::Result<()> {
    replace_file(&cluster_directory.join(FILE), limits.to_string().as_bytes())
}
