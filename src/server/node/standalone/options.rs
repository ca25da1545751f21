//! Settings of a standalone node.

use std::net::IpAddr;
use std::path::PathBuf;

use kvraft_config::node_flags::NodeFlags;
use kvraft_host::discovery::PeerSource;

/// Protection of a node's ports.
#[derive(Clone, Debug)]
pub enum Security {
    /// TLS, with `ca.crt`, `tls.crt` and `tls.key` in `directory`.
    Tls { directory: PathBuf, client_certificates: bool },
    /// None: any program that reaches a port has full access.
    Insecure,
}

/// Options of `kvnode run --peers`, whose help describes them.
#[derive(Clone, Debug)]
pub struct HostOptions {
    pub peers: PeerSource,
    pub data: PathBuf,
    pub security: Security,
    pub host: Option<String>,
    pub cluster_file: Option<PathBuf>,
    pub listen: Option<IpAddr>,
    pub peer_port: Option<u16>,
    pub client_port: Option<u16>,
    pub http_port: Option<u16>,
    pub advertise_client: Option<String>,
    pub settings: Option<PathBuf>,
    pub flags: NodeFlags,
}
