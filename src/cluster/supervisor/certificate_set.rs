//! The certificates that a cluster needs for itself.

use crate::state::StateFile;
use kvraft_config::{ClusterConfig, ClusterDirectory, PeerEndpoint};
use kvraft_host::ca::authority::Authority;
use kvraft_host::ca::ledger::Subject;
use kvraft_host::ca::{CertificateError, SUPERVISOR, has_certificates, node_name};
use kvraft_net::tls::{ADMIN, PeerName};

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
    let mut retired = Vec::new();
    for (id, node) in state.iter().flat_map(|state| &state.nodes) {
        let peer = PeerName::of(config.id, &PeerEndpoint::Address(node.peer.clone()));
        match node.retired {
            None => subjects.push(server(node_name(*id), peer)),
            Some(_) => retired.push(node_name(*id)),
        }
    }
    kvraft_host::ca::maintain(&mut authority, subjects, &retired)
}
