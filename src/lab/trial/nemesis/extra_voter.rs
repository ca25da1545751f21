//! Voter that the fault `member` adds and removes again.
//!
//! The nodes that were there before stay members, because ids are never reused: clients, later
//! faults and the user's scripts could not name a replacement.

use std::time::Duration;

use kvraft_control::{ClusterStatus, ControlError, MembershipIntent, SupervisorClient};
use kvraft_types::NodeId;

/// Time limit for one request. The supervisor continues an unfinished change at the next one.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// First node that joins after a certain moment. A request that fails may have created it without
/// returning its id.
#[derive(Clone, Copy, Debug)]
pub struct ExtraVoter {
    last_id_before: Option<NodeId>,
}

impl ExtraVoter {
    /// Fails while somebody else changes the members, whose node must not be taken for this one.
    pub fn after(status: &ClusterStatus) -> Result<ExtraVoter, String> {
        match status.nodes.iter().find(|it| it.intent != MembershipIntent::Member) {
            Some(other) => Err(format!("node {} is still {}", other.node, other.intent)),
            None => Ok(ExtraVoter { last_id_before: used_ids(status).max() }),
        }
    }

    fn id(self, status: &ClusterStatus) -> Option<NodeId> {
        used_ids(status).filter(|id| Some(*id) > self.last_id_before).min()
    }

    /// Adds the node, or continues to add it. Safe to repeat.
    pub async fn add(self, supervisor: &SupervisorClient) -> Result<NodeId, ControlError> {
        let status = supervisor.status().await?;
        let id = self.id(&status);
        match id.and_then(|id| status.node(id)) {
            Some(state) if state.intent == MembershipIntent::Member => Ok(state.node),
            _ => supervisor.member_add(id, false, ATTEMPT_TIMEOUT).await,
        }
    }

    /// Removes the node with its data, if it was created. Safe to repeat.
    pub async fn remove(self, supervisor: &SupervisorClient) -> Result<(), ControlError> {
        let Some(id) = self.id(&supervisor.status().await?) else { return Ok(()) };
        supervisor.member_remove(id, true, ATTEMPT_TIMEOUT).await.map_err(|error| {
            ControlError::Unfinished(format!(
                "node {id}, which this run added, remains: {error}; \
                 remove it with `member remove {id} --purge`"
            ))
        })
    }
}

fn used_ids(status: &ClusterStatus) -> impl Iterator<Item = NodeId> {
    status.nodes.iter().map(|it| it.node).chain(status.retired.iter().map(|it| it.node))
}
