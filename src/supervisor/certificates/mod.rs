//! Certificate authority of a cluster.
//!
//! ```text
//!   tls/
//!     authority.json    keys of the authorities, and a record of each certificate
//!     node-1/ …  supervisor/  root/  <client>/
//!       ca.crt  ca.crl  tls.crt  tls.key
//! ```
//!
//! Each subdirectory is all that its holder needs, so it can be handed to a client, and a node
//! needs no access to the others. If `tls/` exists without `authority.json`, the user supplies the
//! certificates, and nothing here changes them.
//!
//! kvctl and the supervisor both issue certificates, under a lock on `tls/`. A certificate is
//! recorded before it is installed, so that every certificate in use can be revoked.

mod authority;
mod install;
mod ledger;
mod listing;
mod signing;

use std::fs;

pub use authority::Authority;
pub use ledger::{CertificateName, Subject};
pub use listing::{CertificateRow, list};
pub use signing::CaFiles;

use super::state::StateFile;
use kvraft_api::tls::{ADMIN, PeerName, TlsError};
use kvraft_consensus::types::NodeId;
use kvraft_engine::config::{ClusterConfig, ClusterDirectory, PeerEndpoint};

/// Name of the supervisor's certificate.
pub const SUPERVISOR: &str = "supervisor";

/// Failure of an operation on certificates.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    #[error(transparent)]
    File(#[from] TlsError),
    #[error("cannot sign: {0}")]
    Signing(#[from] rcgen::Error),
    /// The cluster has no authority of its own.
    #[error("this cluster has no certificate authority")]
    NoAuthority,
    #[error("{0}")]
    Refused(String),
}

/// Returns the name of a node's certificate.
pub fn node_name(node: NodeId) -> String {
    format!("node-{node}")
}

/// Issues the cluster's own certificates that are missing, outdated or due for renewal, and revokes
/// those of removed nodes. Creates the authority if there is no certificate at all.
pub fn provide(
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    state: Option<&StateFile>,
) -> Result<(), CertificateError> {
    let mut authority = match Authority::open(directory) {
        Err(CertificateError::NoAuthority) if has_certificates(directory) => return Ok(()),
        Err(CertificateError::NoAuthority) => Authority::create(directory, config, None)?,
        other => other?,
    };
    let local = ["127.0.0.1", "::1", "localhost"].map(str::to_owned);
    let hosts = [&local[..], &config.clients.allowed_hosts].concat();
    let server = |name: String, peer| Subject { name, hosts: hosts.clone(), peer };
    let mut subjects = vec![Subject::client(ADMIN), server(SUPERVISOR.to_owned(), None)];
    for (id, node) in state.iter().flat_map(|state| &state.nodes) {
        let peer = PeerName::of(config.id, &PeerEndpoint::Address(node.peer.clone()));
        match node.retired {
            None => subjects.push(server(node_name(*id), peer)),
            Some(_) => drop(authority.revoke_where(|it| it.subject.name == node_name(*id))?),
        }
    }
    authority.maintain(subjects)
}

fn has_certificates(directory: &ClusterDirectory) -> bool {
    let mut entries = fs::read_dir(directory.tls()).into_iter().flatten().flatten();
    entries.any(|entry| entry.path().is_dir())
}

fn unix_seconds() -> u64 {
    kvraft_api::control::unix_millis() / 1000
}
