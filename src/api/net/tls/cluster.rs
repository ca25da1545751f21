//! TLS settings for the clients of a cluster on this machine.

use super::{Credentials, TlsError, TlsFiles};
use kvraft_config::{ClusterDirectory, NodeConfig, TlsMode};

/// Name of the client certificate that kvctl uses. It is the name of etcd's administrator.
pub const ADMIN: &str = "root";

/// Returns the mode in which the supervisor starts nodes. It comes from their own files, because
/// `cluster.toml` may have been edited since.
pub fn cluster_mode(directory: &ClusterDirectory) -> TlsMode {
    if !directory.tls().exists() {
        return TlsMode::Off;
    }
    let nodes = std::fs::read_dir(directory.nodes()).into_iter().flatten().flatten();
    let configs = nodes.filter_map(|node| NodeConfig::read(&node.path().join("node.toml")).ok());
    configs.filter_map(|config| Some(config.tls?.mode)).max().unwrap_or_default()
}

/// Returns the administrator's credentials, or `None` if clients should connect without TLS.
pub fn cluster_credentials(directory: &ClusterDirectory) -> Result<Option<Credentials>, TlsError> {
    if !cluster_mode(directory).connects_with_tls() {
        return Ok(None);
    }
    let mut files = TlsFiles::in_directory(&directory.tls().join(ADMIN));
    // A cluster with `client_certificates = false` and its own authority needs none.
    files.identity.take_if(|(certificate, _)| !certificate.exists());
    Credentials::load(files).map(Some)
}
