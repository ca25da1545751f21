//! Requests to the supervisor to heal faults, and the results of injecting and healing.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::client::{ACTION_TIMEOUT, SupervisorClient, refused};
use super::error::ControlError;
use super::{Action, State, json};
use kvraft_chaos::{Fault, FaultId, Healed};
use kvraft_types::NodeId;

/// Fault that was injected.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct InjectionResult {
    pub fault: Fault,
    /// Warning for the operator.
    pub warning: Option<String>,
    /// Nodes that are alive but did not respond. The fault applies to them once they do.
    pub unheard: Vec<NodeId>,
}

impl InjectionResult {
    pub fn new(fault: Fault, warning: Option<String>, unheard: Vec<NodeId>) -> InjectionResult {
        InjectionResult { fault, warning, unheard }
    }
}

/// Result of `heal`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HealResult {
    pub healed: Vec<Healed>,
    /// Nodes that are alive but did not respond. The faults end for them once they do.
    pub unheard: Vec<NodeId>,
    /// Nodes that an operator had paused and that run again.
    #[serde(default)]
    pub resumed: Vec<NodeId>,
}

impl HealResult {
    /// Returns a result in which no node was resumed.
    pub fn new(healed: Vec<Healed>, unheard: Vec<NodeId>) -> HealResult {
        HealResult { healed, unheard, resumed: Vec::new() }
    }
}

pub(crate) fn nodes(
    list: capnp::Result<capnp::primitive_list::Reader<'_, u64>>,
) -> Result<Vec<NodeId>, ControlError> {
    Ok(list.map_err(ControlError::malformed("unheard"))?.iter().map(NodeId).collect())
}

impl SupervisorClient {
    /// Ends the faults with these ids, or all faults if `ids` is empty.
    pub async fn heal(&self, ids: &[FaultId]) -> Result<HealResult, ControlError> {
        let mut request = self.supervisor().heal_request();
        let mut list = request.get().init_faults(ids.len() as u32);
        for (at, id) in (0..).zip(ids) {
            list.set(at, id.0);
        }
        let response = self.call(ACTION_TIMEOUT, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("heal"))?;
        refused(answer.get_refused())?;
        let healed = json::read("healed", answer.get_healed())?;
        Ok(HealResult::new(healed, nodes(answer.get_unheard())?))
    }

    /// Ends all faults and resumes the nodes that an operator paused, so that no node stays
    /// suspended.
    pub async fn heal_all(&self) -> Result<HealResult, ControlError> {
        let mut receipt = self.heal(&[]).await?;
        let nodes = self.status().await?.nodes;
        for node in nodes.iter().filter(|node| node.state == State::Paused) {
            receipt.resumed.push(self.act(Some(node.node), Action::Resume, false).await?);
        }
        Ok(receipt)
    }
}

/// Fault that has ended.
#[derive(Clone, Debug, Serialize)]
pub struct EndedFault {
    #[serde(flatten)]
    pub healed: Healed,
    /// Reason for the end, unless the fault was healed.
    pub why: Option<&'static str>,
}

/// Describes what the cluster did during the fault.
impl fmt::Display for EndedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.healed.fmt(f)
    }
}
