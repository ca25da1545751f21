//! Number of client threads with which the nodes of a temporary cluster start.

use std::io;
use std::path::Path;

use crate::replace_file;

/// Environment variable from which `kvnode` takes the number.
pub const VARIABLE: &str = "KVRAFT_CLIENT_THREADS";

pub const MAX: i64 = 64;

const FILE: &str = "client-threads";

/// Returns the value of [`VARIABLE`] for the cluster in a directory, if it has one of its own.
pub fn of_cluster(cluster_directory: &Path) -> Option<String> {
    std::fs::read_to_string(cluster_directory.join(FILE)).ok()
}

pub fn save(cluster_directory: &Path, count: u16) -> io::Result<()> {
    replace_file(&cluster_directory.join(FILE), count.to_string().as_bytes())
}
