//! The part of a cluster that a trial may use.

use super::etcd_cluster::{self, EtcdCluster};
use super::{ClusterHandle, Kind};
use kvraft_etcd_client::survey::Survey;
use kvraft_net::tls::Credentials;
use kvraft_supervisor::failure::Failure;

pub enum TrialScope<'a> {
    /// A supervisor injects faults, and reports on the nodes.
    WholeCluster,
    /// The cluster may hold real data, so the trial gets only keys of its own.
    OwnKeys(KeyAccess<'a>),
}

/// Access to a cluster as one of its clients.
pub struct KeyAccess<'a>(&'a EtcdCluster);

impl KeyAccess<'_> {
    /// Returns the members, and fails if no voter answers.
    pub async fn survey(&self) -> Result<Survey, Failure> {
        let survey = self.0.survey().await?;
        etcd_cluster::voter(&survey, None)?;
        Ok(survey)
    }

    pub fn tls(&self) -> Option<&Credentials> {
        self.0.tls.as_ref()
    }
}

pub async fn of(cluster: &ClusterHandle) -> Result<TrialScope<'_>, Failure> {
    let Kind::ForeignEtcd(etcd) = &cluster.kind else { return Ok(TrialScope::WholeCluster) };
    Ok(TrialScope::OwnKeys(KeyAccess(etcd.refuse_proxy("`kvctl verify`").await?)))
}
