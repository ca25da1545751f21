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

pub mod authority;
mod install;
pub mod ledger;
mod listing;
mod signing;
mod temporary;

use std::fs;

use kvraft_config::ClusterDirectory;
use kvraft_net::tls::TlsError;
use kvraft_types::NodeId;

pub use authority::{Authority, maintain};
pub use ledger::{CertificateName, Subject};
pub use listing::{CertificateRow, list};
pub use signing::CaFiles;
pub use temporary::TemporaryCertificate;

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

fn unix_seconds() -> u64 {
    kvraft_text::unix_millis() / 1000
}

pub fn has_certificates(directory: &ClusterDirectory) -> bool {
    let mut entries = fs::read_dir(directory.tls()).into_iter().flatten().flatten();
    entries.any(|entry| entry.path().is_dir())
}
