//! The choice of the doctor's checks for a cluster at endpoints.

use super::etcd_cluster::EtcdCluster;
use super::{ClusterHandle, HandleError, Kind, etcd_api, supervision};
use kvraft_doctor::{DoctorCheck, Endpoints, check_etcd, check_standalone};
use kvraft_etcd_client::Options;

pub struct Findings {
    pub checks: Vec<DoctorCheck>,
    /// True if the hosts have checks of their own, which must run there.
    pub are_hosts_unchecked: bool,
}

pub async fn examine(cluster: &ClusterHandle) -> Result<Findings, HandleError> {
    let flag = &cluster.selection.flag;
    if let Kind::ForeignEtcd(etcd) = &cluster.kind {
        let checks = check_etcd(endpoints(etcd), flag).await;
        return Ok(Findings { checks, are_hosts_unchecked: false });
    }
    let (_, report) = supervision::connect(cluster).await?;
    // The sockets of the native protocol do not serve etcd's API, which some checks need.
    let client = etcd_api::client(cluster, Options::default().timeout).ok();
    let store = client.map(|(client, _)| EtcdCluster::new(cluster, &client)).transpose()?;
    let checks = check_standalone(&report, store.as_ref().map(endpoints), flag).await;
    Ok(Findings { checks, are_hosts_unchecked: true })
}

fn endpoints(store: &EtcdCluster) -> Endpoints<'_> {
    Endpoints { client: &store.client, tls: store.tls.as_ref() }
}
