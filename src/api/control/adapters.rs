//! Shapes in which a few callers still take a status, a refusal and a fault table.

use std::ops::Deref;
use std::time::Duration;

use crate::{ClusterStatus, ControlError, ControlRefusal, NodeClient, NodeStatus, RefusalKind};
use kvraft_health::{Condition, HealthReport};

#[derive(Clone, Debug)]
pub struct ClusterReport {
    pub status: ClusterStatus,
    pub health: HealthReport,
}

impl From<ClusterStatus> for ClusterReport {
    fn from(status: ClusterStatus) -> ClusterReport {
        ClusterReport { health: status.health.clone(), status }
    }
}

impl Deref for ClusterReport {
    type Target = ClusterStatus;

    fn deref(&self) -> &ClusterStatus {
        &self.status
    }
}

#[derive(Debug)]
pub struct NodeReport {
    pub status: NodeStatus,
    pub condition: Option<Condition>,
}

pub async fn node_report(node: &NodeClient, timeout: Duration) -> Result<NodeReport, ControlError> {
    let status = node.status(timeout).await?;
    Ok(NodeReport { condition: status.condition.clone(), status })
}

pub mod payload {
    pub mod fault_table {
        use kvraft_chaos::FaultTable;
        use kvraft_schema::control_capnp::node::set_faults_params::Reader;

        pub fn read(from: Reader<'_>) -> Result<FaultTable, String> {
            let text = crate::error::text("table", from.get_table());
            FaultTable::from_json(&text.map_err(|error| error.to_string())?)
        }
    }
}

impl From<String> for Refused {
    fn from(why: String) -> Refused {
        Refused { kind: RefusalKind::Other, why }
    }
}

impl From<ControlRefusal> for Refused {
    fn from(refusal: ControlRefusal) -> Refused {
        Refused { kind: refusal.kind, why: refusal.why }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct Refused {
    pub kind: RefusalKind,
    pub why: String,
}

#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error(transparent)]
    Refused(Refused),
    #[error(transparent)]
    Failed(ControlError),
}

impl From<ControlError> for RequestError {
    fn from(error: ControlError) -> RequestError {
        match error {
            ControlError::Refused(ControlRefusal { kind, why, .. }) => {
                RequestError::Refused(Refused { kind, why })
            }
            other => RequestError::Failed(other),
        }
    }
}

impl From<RequestError> for ControlError {
    fn from(error: RequestError) -> ControlError {
        match error {
            RequestError::Refused(Refused { kind, why }) => {
                ControlError::Refused(ControlRefusal::new(kind, why))
            }
            RequestError::Failed(error) => error,
        }
    }
}
