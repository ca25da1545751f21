//! Choice between timeouts that follow the links and disks, and fixed ones.
//!
//! The choice is not part of `cluster.toml` or `node.toml`, because released programs refuse a key
//! that they do not know. A node takes it from its environment, and a local cluster keeps it as a
//! file of its own.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use crate::{ignore_not_found, replace_file};

/// Environment variable from which `kvnode` takes the mode.
pub const VARIABLE: &str = "KVRAFT_TIMEOUTS";

const FILE_TEXT: &str = "The nodes of this cluster keep the election timeouts of cluster.toml.\n\
                         `kvctl cluster up --timeouts adaptive` removes this file.\n";

/// Behaviour of a node's election and step-down timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TimeoutMode {
    /// They grow while links or disks are slow.
    Adaptive,
    /// They are always as configured.
    Fixed,
}

impl fmt::Display for TimeoutMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            TimeoutMode::Adaptive => "adaptive",
            TimeoutMode::Fixed => "fixed",
        })
    }
}

impl FromStr for TimeoutMode {
    type Err = String;

    fn from_str(text: &str) -> Result<TimeoutMode, String> {
        match text {
            "adaptive" => Ok(TimeoutMode::Adaptive),
            "fixed" => Ok(TimeoutMode::Fixed),
            _ => Err(format!("`{text}` is not a kind of timeouts: use adaptive or fixed")),
        }
    }
}

fn file(cluster_directory: &Path) -> PathBuf {
    cluster_directory.join("fixed-timeouts")
}

/// Returns the mode of the local cluster in a directory.
pub fn of_cluster(cluster_directory: &Path) -> TimeoutMode {
    if file(cluster_directory).exists() { TimeoutMode::Fixed } else { TimeoutMode::Adaptive }
}

/// Sets the mode with which the nodes of a local cluster start from now on.
pub fn save(cluster_directory: &Path, mode: TimeoutMode) -> io::Result<()> {
    let path = file(cluster_directory);
    match mode {
        TimeoutMode::Adaptive => ignore_not_found(std::fs::remove_file(path)),
        TimeoutMode::Fixed => replace_file(&path, FILE_TEXT.as_bytes()),
    }
}
