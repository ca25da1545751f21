//! The cluster of an experiment, as it is at the start.

use crate::connector::Connector;
use crate::credentials::ClientCredentials;
use crate::node_endpoints::NodeEndpoints;
use crate::quota::{NoRoom, QuotaGuard};
use kvraft_config::{Address, ClusterConfig, ClusterDirectory};
use kvraft_control::{ClusterStatus, SupervisorClient};
use kvraft_net::login::Login;
use kvraft_supervisor::failure::Failure;

/// Cluster with a supervisor and at least one running node.
pub struct RunningCluster {
    pub supervisor: Address,
    pub status: ClusterStatus,
    pub nodes: Vec<NodeEndpoints>,
    pub credentials: ClientCredentials,
}

impl RunningCluster {
    pub async fn connect(
        supervisor: &Address,
        login: Option<Login>,
    ) -> Result<RunningCluster, Failure> {
        let status = SupervisorClient::connect(supervisor).await?.status().await?;
        let nodes = NodeEndpoints::running(&status);
        if nodes.is_empty() {
            return Err(Failure::usage("no node of the cluster is running"));
        }
        let credentials = ClientCredentials::of(&status, login)?;
        Ok(RunningCluster { supervisor: supervisor.clone(), status, nodes, credentials })
    }

    /// Fails if the store lacks the room for `rate` operations per second.
    pub async fn guard_quota(&self, rate: u32) -> Result<QuotaGuard, NoRoom> {
        QuotaGuard::measure(&self.nodes, &Connector::new(self.credentials.clone()), rate).await
    }

    /// True if the nodes run on this machine, and elect a leader.
    pub(crate) fn can_aim_faults(&self) -> bool {
        !self.credentials.is_on_other_machines()
            && self.status.consensus().capabilities().stable_leader
    }

    /// True if the nodes run on this machine, and take snapshots on request.
    pub(crate) fn can_force_snapshots(&self) -> bool {
        self.credentials.remote.is_none()
            && self.status.consensus().capabilities().independent_snapshots
    }
}

/// Reads the cluster's settings, if its directory has valid ones.
pub fn cluster_config(status: &ClusterStatus) -> Option<ClusterConfig> {
    ClusterConfig::read(&ClusterDirectory::at(&status.directory).ok()?.cluster_toml()).ok()
}

pub fn has_lease_reads(status: &ClusterStatus) -> bool {
    cluster_config(status).is_some_and(|config| config.timings.lease_clock_error_millis.is_some())
}
