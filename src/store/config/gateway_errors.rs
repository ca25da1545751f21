//! Choice of the form that errors have in the JSON gateway.
//!
//! etcd 3.6 has dropped fields that older clients read. Nodes keep them by default, so those
//! clients work, but a test must be able to show that such a client would break on a current etcd.
//! The choice is stored like the [timeout mode](crate::timeout_mode), and for the same reason.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use crate::{ignore_not_found, replace_file};

/// Environment variable from which `kvnode` takes the choice.
pub const VARIABLE: &str = "KVRAFT_GATEWAY_ERRORS";

const FILE_TEXT: &str = "While this file exists, nodes start with the JSON errors of etcd 3.6.\n";

/// Version of etcd whose JSON errors a node sends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GatewayErrors {
    /// With the fields `error`, `grpc_code` and `http_code`.
    #[default]
    Etcd35,
    /// With only `code` and `message`.
    Etcd36,
}

impl fmt::Display for GatewayErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            GatewayErrors::Etcd35 => "3.5",
            GatewayErrors::Etcd36 => "3.6",
        })
    }
}

impl FromStr for GatewayErrors {
    type Err = String;

    fn from_str(text: &str) -> Result<GatewayErrors, String> {
        match text {
            "3.5" => Ok(GatewayErrors::Etcd35),
            "3.6" => Ok(GatewayErrors::Etcd36),
            _ => Err("use 3.5, or 3.6 for the errors of etcd 3.6 and 3.7".to_owned()),
        }
    }
}

fn file(cluster_directory: &Path) -> PathBuf {
    cluster_directory.join("gateway-errors-3.6")
}

/// Returns the choice of the local cluster in a directory.
pub fn of_cluster(cluster_directory: &Path) -> GatewayErrors {
    if file(cluster_directory).exists() { GatewayErrors::Etcd36 } else { GatewayErrors::Etcd35 }
}

/// Sets the choice with which the nodes of a local cluster start from now on.
pub fn save(cluster_directory: &Path, errors: GatewayErrors) -> io::Result<()> {
    let path = file(cluster_directory);
    match errors {
        GatewayErrors::Etcd35 => ignore_not_found(std::fs::remove_file(path)),
        GatewayErrors::Etcd36 => replace_file(&path, FILE_TEXT.as_bytes()),
    }
}
