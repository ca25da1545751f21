//! The choice of the doctor's checks and remedies for a cluster.

use super::etcd_cluster::EtcdCluster;
use super::{ClusterHandle, Kind, etcd_api, local_etcd, supervision};
use crate::doctor::{DoctorCheck, Endpoints, check_etcd, check_local_store, check_standalone};
use kvraft_etcd_client::survey::{Survey, SurveyedMember};
use kvraft_etcd_client::{Options, health};
use kvraft_supervisor::diagnosis::remedy::{self, Store};
use kvraft_supervisor::failure::Failure;
use kvraft_text::advice::{Advice, Kvctl};
use kvraft_types::NodeId;

pub struct Findings {
    pub checks: Vec<DoctorCheck>,
    /// True if the hosts have checks of their own, which must run there.
    pub are_hosts_unchecked: bool,
}

pub async fn examine(cluster: &ClusterHandle) -> Result<Findings, Failure> {
    let kvctl = &cluster.selection.kvctl;
    if let Kind::ForeignEtcd(etcd) = &cluster.kind {
        let checks = check_etcd(endpoints(etcd, kvctl, true)).await;
        return Ok(Findings { checks, are_hosts_unchecked: false });
    }
    let (_, status) = supervision::connect(cluster).await?;
    // Some checks need etcd's API, whose address is unknown if the endpoints are sockets of nodes
    // that are down.
    let client = etcd_api::maintenance_client(cluster, Options::default().timeout).await.ok();
    let store = client.map(|(client, _)| EtcdCluster::new(cluster, &client)).transpose()?;
    let store = store.as_ref().map(|store| endpoints(store, kvctl, false));
    let checks = check_standalone(&status, store, kvctl, cluster.access()).await;
    Ok(Findings { checks, are_hosts_unchecked: true })
}

pub async fn examine_local(cluster: &ClusterHandle) -> Result<Vec<DoctorCheck>, Failure> {
    let Ok(directory) = cluster.directory() else { return Ok(Vec::new()) };
    if !supervision::is_listening(&directory).await {
        return Ok(Vec::new());
    }
    let store = at_endpoints(cluster).await?;
    let is_etcd = matches!(cluster.kind, Kind::LocalEtcd);
    let (_, status) = supervision::connect(cluster).await?;
    let endpoints = endpoints(&store, &cluster.selection.kvctl, is_etcd);
    Ok(check_local_store(endpoints, &status.health).await)
}

/// Returns the kind of the cluster, without asking its endpoints.
pub fn known_store(cluster: &ClusterHandle) -> Store<'static> {
    match cluster.kind {
        Kind::Direct | Kind::Attached(_) => Store::Kvraft,
        Kind::LocalEtcd => {
            let client = local_etcd::client(cluster, None).ok();
            Store::LocalEtcd(client.and_then(|client| client.endpoint().parse().ok()))
        }
        Kind::ForeignEtcd(_) => Store::ForeignEtcd(None),
    }
}

pub async fn space_remedy(cluster: &ClusterHandle) -> Advice {
    let kvctl = &cluster.selection.kvctl;
    if !cluster.selection.replaces_local_cluster
        || etcd_api::endpoint_of_etcd(cluster).await.is_none()
    {
        return remedy::free_space(kvctl, known_store(cluster));
    }
    // The user may lack the right to a survey.
    let survey = survey(cluster).await.ok();
    remedy::free_space(kvctl, Store::ForeignEtcd(survey.as_ref()))
}

pub async fn survey(cluster: &ClusterHandle) -> Result<Survey, Failure> {
    at_endpoints(cluster).await?.survey().await
}

pub async fn members_over_quota(cluster: &ClusterHandle) -> Vec<String> {
    if !matches!(cluster.kind, Kind::LocalEtcd)
        && etcd_api::endpoint_of_etcd(cluster).await.is_none()
    {
        return Vec::new();
    }
    let Ok(etcd) = at_endpoints(cluster).await else { return Vec::new() };
    let Ok(survey) = etcd.survey().await else { return Vec::new() };
    let full = health::members_over_quota(&survey, etcd.tls.as_ref()).await;
    let members = survey.members.iter().filter(|it| full.contains(&NodeId(it.listed.id)));
    members.map(SurveyedMember::name).collect()
}

async fn at_endpoints(cluster: &ClusterHandle) -> Result<EtcdCluster, Failure> {
    let timeout = Options::default().timeout;
    let (client, directory) = etcd_api::maintenance_client(cluster, timeout).await?;
    let mut store = EtcdCluster::new(cluster, &client)?;
    store.tls = cluster.credentials(directory.as_ref())?;
    Ok(store)
}

fn endpoints<'a>(store: &'a EtcdCluster, kvctl: &'a Kvctl, is_etcd: bool) -> Endpoints<'a> {
    Endpoints { client: &store.client, tls: store.tls.as_ref(), kvctl, is_etcd }
}
