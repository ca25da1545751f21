//! Requests to the supervisor to inject and heal faults.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::client::{ACTION_TIMEOUT, SHORT_TIMEOUT, SupervisorClient, guarded, refused};
use super::error::ControlError;
use super::{Action, State, payload};
use kvraft_chaos::{Fault, FaultId, Healed, Injection};
use kvraft_types::NodeId;

/// Fault that was injected.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InjectionResult {
    pub fault: Fault,
    /// Warning for the operator.
    pub warning: Option<String>,
    /// Nodes that are alive but did not respond. The fault applies to them once they do.
    pub unheard: Vec<NodeId>,
}

/// Result of `heal`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HealResult {
    pub healed: Vec<Healed>,
    /// Nodes that are alive but did not respond. The faults end for them once they do.
    pub unheard: Vec<NodeId>,
    /// Nodes that an operator had paused and that run again.
    #[serde(default)]
    pub resumed: Vec<NodeId>,
}

fn nodes(
    list: capnp::Result<capnp::primitive_list::Reader<'_, u64>>,
) -> Result<Vec<NodeId>, ControlError> {
    Ok(list.map_err(ControlError::malformed("unheard"))?.iter().map(NodeId).collect())
}

impl SupervisorClient {
    /// Injects a fault. Returns when every node that responds has applied it. `yes` allows it even
    /// if a protected cluster loses its quorum.
    pub async fn inject(
        &self,
        injection: &Injection,
        yes: bool,
    ) -> Result<InjectionResult, ControlError> {
        let mut request = self.supervisor().inject_request();
        payload::injection::write(injection, request.get());
        request.get().set_yes(yes);
        let response = self.call(ACTION_TIMEOUT, request.send().promise).await?;
        let malformed = ControlError::malformed("inject");
        let answer = response.get().map_err(&malformed)?;
        guarded(answer.get_refused(), answer.get_guarded())?;
        let warning = answer.get_warning().map_err(&malformed)?.to_string().unwrap_or_default();
        Ok(InjectionResult {
            fault: payload::injected_fault::read(answer)?,
            warning: Some(warning).filter(|warning| !warning.is_empty()),
            unheard: nodes(answer.get_unheard())?,
        })
    }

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
        let (healed, unheard) = (payload::healed::read(answer)?, nodes(answer.get_unheard())?);
        Ok(HealResult { healed, unheard, resumed: Vec::new() })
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

    /// Returns the active faults.
    pub async fn faults(&self) -> Result<Vec<Fault>, ControlError> {
        let request = self.supervisor().faults_request();
        let response = self.call(SHORT_TIMEOUT, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("faults"))?;
        Ok(payload::active_faults::read(answer)?)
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
