//! Certificate and login of a trial's clients.

use std::net::SocketAddr;
use std::time::Duration;

use super::node_endpoints::NodeEndpoints;
use kvraft_client::{ClientError, Consistency, Query, RangeRequest, prefix_end};
use kvraft_config::{Address, ClusterDirectory, HostPort, PeerEndpoint};
use kvraft_control::ClusterStatus;
use kvraft_etcd_client::{Client, Kind, Options};
use kvraft_kv::protocol::KeyValueClient;
use kvraft_net::login::Login;
use kvraft_net::tls::{Credentials, cluster_credentials};
use kvraft_supervisor::engine::{Driver, Kvraft, driver_of};
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::remote::ClientAccess;
use kvraft_supervisor::store_client::Access;
use kvraft_types::ClusterId;

/// Time limit for testing the credentials.
const TEST_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default)]
pub struct ClientCredentials {
    /// Cluster under trial. Answers of any other cluster would look like violations.
    pub cluster: Option<ClusterId>,
    pub tls: Option<Credentials>,
    pub login: Option<Login>,
    /// Addresses of all nodes if they may lie. A client then asks them all.
    pub witnesses: Vec<Address>,
    /// Directory of the cluster, if that runs on other machines or is an etcd.
    pub remote: Option<ClusterDirectory>,
}

impl ClientCredentials {
    /// Returns the cluster's own certificate, if it uses TLS, together with `login`.
    pub fn of(status: &ClusterStatus, login: Option<Login>) -> Result<ClientCredentials, Failure> {
        let directory = ClusterDirectory::at(&status.directory).ok();
        let remote = directory.as_ref().and_then(ClientAccess::read);
        let tls = match &remote {
            Some(access) => access.credentials(),
            None => directory.as_ref().map_or(Ok(None), cluster_credentials),
        };
        let has_native_api = driver_of(&status.directory).has_native_api();
        Ok(ClientCredentials {
            cluster: Some(status.cluster),
            remote: directory.filter(|_| remote.is_some() || !has_native_api),
            tls: tls.map_err(|error| Failure::failed(error.to_string()))?,
            login,
            witnesses: match status.consensus().capabilities().signatures {
                true => status.nodes.iter().map(|node| node.client.clone()).collect(),
                false => Vec::new(),
            },
        })
    }

    pub(crate) fn engine(&self) -> &'static dyn Driver {
        let directory = self.remote.as_ref();
        directory.map_or(&Kvraft, |it| driver_of(it.path()))
    }

    pub(crate) fn is_on_other_machines(&self) -> bool {
        self.remote.as_ref().and_then(ClientAccess::read).is_some()
    }

    /// Returns the host that has or had `address`, if the cluster runs on other machines.
    fn host_at(&self, address: SocketAddr) -> Option<HostPort> {
        ClientAccess::read(self.remote.as_ref()?)?.hosts.remove(&address)
    }

    /// Returns the place to connect to for a node's `address` in the status.
    pub(super) fn place_of(&self, address: &Address) -> PeerEndpoint {
        let host = if let Address::Tcp(at) = address { self.host_at(*at) } else { None };
        host.map_or_else(|| PeerEndpoint::Address(address.clone()), |host| host.place())
    }

    /// Fails if the cluster denies these clients the keys of `prefix`. A trial would then consist
    /// of refusals, and prove nothing.
    pub async fn test(&self, nodes: &[NodeEndpoints], prefix: &str) -> Result<(), Failure> {
        let denied = |why: &str, cause| {
            Failure::failed(format!("cannot read {prefix}: {why}")).denied_by(cause)
        };
        if !self.engine().has_native_api() {
            let endpoints = nodes.iter().filter_map(|node| Some(node.grpc?.to_string()));
            let client = self
                .etcd_client(endpoints, Options::default())
                .map_err(|why| denied(&why, None))?;
            return match client.get_value(prefix.to_owned(), Consistency::Stale).await {
                Err(error) if error.kind == Kind::Refused => {
                    Err(denied(&error.text, error.auth_error()))
                }
                _ => Ok(()),
            };
        }
        let start = prefix.to_owned().into();
        let end = prefix_end(prefix.as_bytes());
        let query =
            Query::Range(RangeRequest { start, end, count_only: true, ..Default::default() });
        let read = |node: &NodeEndpoints| {
            let address = node.client.clone();
            let query = query.clone();
            Box::pin(async move {
                let client = connect(&address, self, TEST_TIMEOUT, TEST_TIMEOUT).await.ok_or(())?;
                match client.query(&query, Consistency::Stale).await {
                    Err(ref error @ ClientError::Refused(ref why)) => {
                        Ok(Some(denied(&why.message, error.auth_error())))
                    }
                    other => other.map(|_| None).map_err(drop),
                }
            })
        };
        if nodes.is_empty() {
            return Ok(());
        }
        // The first answer counts, because some nodes may be paused.
        match futures::future::select_ok(nodes.iter().map(read)).await {
            Ok((Some(refusal), _)) => Err(refusal),
            Ok((None, _)) | Err(()) => Ok(()),
        }
    }

    /// Creates a client of etcd's API, without connecting yet.
    pub fn etcd_client(
        &self,
        endpoints: impl IntoIterator<Item = impl AsRef<str>>,
        options: Options,
    ) -> Result<Client, String> {
        let endpoints = endpoints.into_iter().map(|text| {
            let host = text.as_ref().parse().ok().and_then(|address| self.host_at(address));
            host.map_or_else(|| text.as_ref().to_owned(), String::from)
        });
        self.access().etcd_client(endpoints, options)
    }

    fn access(&self) -> Access {
        Access {
            cluster: self.cluster,
            tls: self.tls.clone(),
            login: self.login.clone(),
            nodes_may_lie: !self.witnesses.is_empty(),
        }
    }
}

/// Connects to one node and to no other, unless nodes may lie. Returns `None` if that fails.
pub(super) async fn connect(
    address: &Address,
    credentials: &ClientCredentials,
    timeout: Duration,
    connect_timeout: Duration,
) -> Option<kvraft_client::Client> {
    let options = kvraft_client::Options::default()
        .with_timeout(timeout)
        // Leaves time for a second attempt, so that a lost message does not fail the request.
        .with_attempt_timeout(timeout / 3)
        .with_connect_timeout(connect_timeout)
        .with_max_in_flight(1);
    let witnesses = &credentials.witnesses;
    let addresses = if witnesses.is_empty() { std::slice::from_ref(address) } else { witnesses };
    let places: Vec<_> = addresses.iter().map(|it| credentials.place_of(it)).collect();
    credentials.access().connect(&places, options).await.ok()
}
