//! The way in which the user has named a cluster.

use kvraft_advice::Kvctl;
use kvraft_config::{ClusterName, Endpoint};
use kvraft_net::tls::Credentials;

#[derive(Clone, Debug)]
pub struct Selection {
    /// Name of the cluster of this machine.
    pub name: ClusterName,
    pub endpoints: Vec<Endpoint>,
    /// True if the endpoints apply to every command, and not only to clients of the data.
    pub replaces_local_cluster: bool,
    /// True if the endpoints are the relay's ports for one named client.
    pub is_named_client: bool,
    /// Beginning of the commands that are suggested for this cluster.
    pub kvctl: Kvctl,
}

/// Endpoint whose scheme disagrees with the user's certificates.
#[derive(Debug, thiserror::Error)]
pub enum SchemeError {
    #[error("`{0}` needs TLS: name the authority to trust (--cacert)")]
    NeedsTls(Endpoint),
    #[error("`{0}` has no TLS: write https://, or omit --cacert")]
    LacksTls(Endpoint),
}

/// Checks that the endpoints' schemes agree with the presence of `tls`.
pub fn check_schemes(endpoints: &[Endpoint], tls: Option<&Credentials>) -> Result<(), SchemeError> {
    let differs = |it: &&Endpoint| match it {
        Endpoint::Host { has_tls: Some(has_tls), .. } => *has_tls != tls.is_some(),
        _ => false,
    };
    let Some(endpoint) = endpoints.iter().find(differs).cloned() else { return Ok(()) };
    Err(match tls {
        None => SchemeError::NeedsTls(endpoint),
        Some(_) => SchemeError::LacksTls(endpoint),
    })
}

impl Selection {
    /// True if clients reach the nodes through the relay.
    pub(crate) fn is_relayed(&self) -> bool {
        self.is_named_client && !self.endpoints.is_empty()
    }
}
