//! Clients of a cluster's data.

use std::time::Duration;

use super::etcd_cluster::{self, EtcdCluster};
use super::nodes::select_addresses;
use super::{ClusterHandle, etcd_api, local_etcd, supervision};
use kvraft_client::{Client, EndpointState, Options};
use kvraft_config::{Endpoint, PeerEndpoint};
use kvraft_control::evidence::keys::public_keys_file;
use kvraft_net::tls::Credentials;
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::store_client::probe::{self, Connected};
use kvraft_supervisor::store_client::{Access, StoreClient};
use kvraft_types::NodeId;

/// Time limit for connecting to a cluster whose supervisor is gone, and which is probably down.
const DOWN_CONNECT_TIMEOUT: Duration = Duration::from_millis(300);

pub struct Connection<'a> {
    pub client: StoreClient,
    pub route: Route<'a>,
}

/// The way by which a client has reached its cluster.
pub struct Route<'a> {
    cluster: &'a ClusterHandle,
    access: Access,
    /// The client, if it speaks the native protocol.
    native: Option<Client>,
}

impl<'a> Route<'a> {
    fn new(cluster: &'a ClusterHandle) -> Route<'a> {
        Route { cluster, access: Access::default(), native: None }
    }

    /// Returns the credentials for further connections.
    pub fn tls(&self) -> Option<&Credentials> {
        self.access.tls.as_ref()
    }

    /// Returns a client with connections of its own.
    pub async fn another_client(&self, options: &Options) -> Result<StoreClient, Failure> {
        let Some(first) = &self.native else {
            return Ok(etcd_api::client(self.cluster, options.timeout)?.0.into());
        };
        Ok(self.access.connect(&first.places(), options.clone()).await?.into())
    }
}

pub async fn to_store(
    cluster: &ClusterHandle,
    node: Option<NodeId>,
    mut options: Options,
) -> Result<Connection<'_>, Failure> {
    let timeout = options.timeout;
    if local_etcd::serves_data(cluster) {
        let client = local_etcd::client(cluster, node)?;
        let client = etcd_api::for_commands(cluster, &client, timeout)?.into();
        return Ok(Connection { client, route: Route::new(cluster) });
    }
    let endpoints = &cluster.selection.endpoints;
    let mut places: Vec<_> = endpoints.iter().map(Endpoint::place).collect();
    let mut route = Route::new(cluster);
    let directory = endpoints.is_empty().then(|| cluster.directory()).transpose()?;
    if let Some(directory) = &directory {
        let configs = cluster.configurations()?;
        route.access.cluster = configs.first().map(|config| config.cluster);
        let all: Vec<_> = configs.into_iter().map(|config| (config.node, config.client)).collect();
        places.extend(select_addresses(&all, node)?.into_iter().map(PeerEndpoint::Address));
        route.access.nodes_may_lie = public_keys_file(directory.path()).exists();
        if !supervision::is_listening(directory).await {
            options.connect_timeout = options.connect_timeout.min(DOWN_CONNECT_TIMEOUT);
        }
    }
    route.access.tls = cluster.credentials(directory.as_ref())?;
    route.access.login = cluster.login()?;
    crate::check_schemes(&cluster.selection.endpoints, route.tls())?;
    let limit = options.connect_timeout;
    let native = route.access.connect(&places, options);
    let connected = probe::connect(endpoints, route.tls(), limit, native).await;
    let client = match connected {
        Ok(Connected::Kvraft(mut client)) => {
            if let Some(node) = node.filter(|_| directory.is_none()) {
                client = restrict_to_node(&client, node, timeout, &route.access).await?;
            }
            route.native = Some(client.clone());
            client.into()
        }
        Ok(Connected::Etcd(mut client)) => {
            if let Some(node) = node {
                let survey = EtcdCluster::new(cluster, &client)?.survey().await?;
                client = etcd_cluster::contact(&survey, node)?.client.clone();
            }
            etcd_api::for_commands(cluster, &client, timeout)?.into()
        }
        Err(_) if is_etcd_at_native_endpoints(cluster).await => {
            return Err(Failure::needs_kvraft("an endpoint with `tcp:`"));
        }
        Err(error) => return Err(error.into()),
    };
    Ok(Connection { client, route })
}

/// An etcd never answers the native protocol, which would look like a node that hangs.
async fn is_etcd_at_native_endpoints(cluster: &ClusterHandle) -> bool {
    let identify = tokio::time::timeout(DOWN_CONNECT_TIMEOUT, etcd_api::endpoint_of_etcd(cluster));
    cluster.selection.endpoints.iter().all(|it| matches!(it, Endpoint::Native(_)))
        && matches!(identify.await, Ok(Some(_)))
}

/// Keeps only the endpoint of `node` among explicitly given endpoints.
async fn restrict_to_node(
    client: &Client,
    node: NodeId,
    timeout: Duration,
    access: &Access,
) -> Result<Client, Failure> {
    let Some(place) = client.place_of(node).await else {
        let silent = client.endpoints().into_iter().filter_map(|status| match status.state {
            EndpointState::Down(why) => Some(format!("; one does not answer: {}", why.message)),
            _ => None,
        });
        let reasons = String::from_iter(silent);
        return Err(Failure::usage(format!("none of the endpoints is node {node}{reasons}")));
    };
    let options = Options::default().with_timeout(timeout);
    Ok(access.connect(&[place], options).await?)
}
