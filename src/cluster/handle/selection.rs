//! The way in which the user has named a cluster.

use kvraft_config::{ClusterName, Endpoint};
use kvraft_net::tls::Credentials;
use kvraft_supervisor::failure::Failure;
use kvraft_text::advice::{Advice, Kvctl};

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

/// Checks that the endpoints' schemes agree with the presence of `tls`.
pub fn check_schemes(endpoints: &[Endpoint], tls: Option<&Credentials>) -> Result<(), Failure> {
    let differs = |it: &&Endpoint| match it {
        Endpoint::Host { has_tls: Some(has_tls), .. } => *has_tls != tls.is_some(),
        _ => false,
    };
    let Some(endpoint) = endpoints.iter().find(differs) else { return Ok(()) };
    Err(Failure::usage(match tls {
        None => format!("`{endpoint}` needs TLS: name the authority to trust (--cacert)"),
        Some(_) => format!("`{endpoint}` has no TLS: write https://, or omit --cacert"),
    }))
}

impl Selection {
    /// Creates the failure of a command that needs the cluster to run.
    pub fn not_running(&self) -> Failure {
        Failure::failed(format!("the cluster `{}` is not running", self.name))
            .suggest("start it", self.kvctl.command("cluster up"))
    }

    /// Creates the failure for nodes that were started without a port for etcd's API.
    pub fn lacks_etcd_api(&self) -> Failure {
        let restart = [self.kvctl.command("cluster down"), self.kvctl.command("cluster up")];
        Failure::failed("no node of this cluster serves etcd's API yet")
            .next(Advice::new("restart it", restart))
    }

    /// True if clients reach the nodes through the relay.
    pub(crate) fn is_relayed(&self) -> bool {
        self.is_named_client && !self.endpoints.is_empty()
    }
}
