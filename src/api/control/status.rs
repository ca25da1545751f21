//! Requests for the status of a node or a cluster, and their responses.
//!
//! A response has the schema's struct of the status, and beside it the fields that this struct
//! lacks, such as the health.

use std::time::Duration;

use crate::client::SHORT_TIMEOUT;
use crate::health::judge_with_faults;
use crate::wire::write_nodes;
use crate::{ClusterStatus, ControlError, NodeClient, NodeStatus, SupervisorClient, json};
use kvraft_schema::control_capnp::{node, supervisor};
use kvraft_types::NodeId;

impl NodeClient {
    /// Returns the node's status.
    pub async fn status(&self, deadline: Duration) -> Result<NodeStatus, ControlError> {
        let response = self.call(deadline, self.client().status_request().send().promise).await?;
        NodeStatus::read_response(response.get().map_err(ControlError::malformed("status"))?)
    }
}

impl SupervisorClient {
    /// Returns the status of the cluster.
    pub async fn status(&self) -> Result<ClusterStatus, ControlError> {
        let mut status = self.status_without_faults().await?;
        if status.faults > 0 {
            // A newer supervisor may have faults that this version cannot read.
            status.active_faults = self.faults().await.unwrap_or_default();
            status.active_faults.retain(|fault| !fault.blind);
        }
        Ok(status)
    }

    /// Like [`status`](Self::status), but saves the request for [`ClusterStatus::active_faults`].
    pub async fn status_without_faults(&self) -> Result<ClusterStatus, ControlError> {
        let request = self.supervisor().status_request();
        let response = self.call(SHORT_TIMEOUT, request.send().promise).await?;
        ClusterStatus::read_response(response.get().map_err(ControlError::malformed("status"))?)
    }
}

impl NodeStatus {
    /// Writes the response to a request for the status.
    pub fn write_response(&self, mut to: node::status_results::Builder<'_>) {
        if let Some(condition) = &self.condition {
            to.set_condition(json::encode(condition));
        }
        self.write(to.init_status());
    }

    pub(crate) fn read_response(
        from: node::status_results::Reader<'_>,
    ) -> Result<NodeStatus, ControlError> {
        let status =
            NodeStatus::read(from.get_status().map_err(ControlError::malformed("status"))?)?;
        // A newer node whose condition this version cannot read must not look unresponsive.
        Ok(NodeStatus { condition: json::decode(from.get_condition()).ok(), ..status })
    }
}

impl ClusterStatus {
    /// Writes the response to a request for the status.
    pub fn write_response(&self, mut to: supervisor::status_results::Builder<'_>) {
        to.set_health(json::encode(&self.health));
        if !self.network.is_unused() {
            to.set_network(json::encode(&self.network));
        }
        let without_data = to.reborrow().init_without_data(self.without_data.len() as u32);
        write_nodes(&self.without_data, without_data);
        self.write(to.init_status());
    }

    pub(crate) fn read_response(
        from: supervisor::status_results::Reader<'_>,
    ) -> Result<ClusterStatus, ControlError> {
        let malformed = ControlError::malformed("status");
        let mut status = ClusterStatus {
            health: json::read("health", from.get_health())?,
            without_data: from.get_without_data().map_err(&malformed)?.iter().map(NodeId).collect(),
            ..ClusterStatus::read(from.get_status().map_err(&malformed)?)?
        };
        if from.has_network() {
            status.network = json::read("network", from.get_network())?;
        }
        // A supervisor of 0.1 does not describe the members, but it reports their states.
        if status.health.members.is_empty() {
            status.health.members = judge_with_faults(&status).members;
        }
        Ok(status)
    }
}
