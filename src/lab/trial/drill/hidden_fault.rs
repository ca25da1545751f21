//! The fault of a drill, and the operator's actions since it began.

use std::time::Duration;

use tokio::time::Instant;

use super::exercise::{Exercise, Remedy};
use super::operator_actions::{OperatorAction, action_from_event};
use kvraft_chaos::scenario::Step;
use kvraft_chaos::scenario::action::StepAction;
use kvraft_chaos::{Fault, NodeSelector};
use kvraft_config::Address;
use kvraft_control::{ClusterStatus, ControlError, EventKind, State, SupervisorClient};
use kvraft_supervisor::failure::Failure;
use kvraft_types::{NodeId, Random};

/// Owner of the drill's faults.
pub(super) const FAULT_OWNER: &str = "a drill";

/// Returns the step with the fault of `exercise`, which ends by itself after `lasts`.
pub(super) fn draw_step(
    exercise: &Exercise,
    lasts: Duration,
    status: &ClusterStatus,
    random: &mut Random,
) -> Result<Step, Failure> {
    let nodes = status.nodes.iter().filter(|node| node.state == State::Running);
    let followers: Vec<NodeId> =
        nodes.map(|node| node.node).filter(|node| Some(*node) != status.leader).collect();
    if followers.len() < 2 {
        return Err(Failure::failed("a drill needs a leader and at least two followers"));
    }
    let follower = followers[random.below(followers.len() as u64) as usize];
    Ok(Step {
        name: Some(exercise.name.to_owned()),
        lasts: Some(lasts),
        patience: Some(Duration::ZERO),
        ..Step::next(StepAction::Fault((exercise.spec)(NodeSelector::Node(follower))))
    })
}

/// Fault that no status shows.
pub(super) struct HiddenFault {
    pub fault: Fault,
    pub begun: Instant,
    pub actions: Vec<OperatorAction>,
    remedy: Remedy,
    /// Connection to the supervisor. `None` after it failed to respond.
    supervisor: Option<SupervisorClient>,
    /// Sequence number of the last event processed.
    last_sequence: u64,
}

impl HiddenFault {
    pub fn new(fault: Fault, remedy: Remedy) -> HiddenFault {
        let begun = Instant::now();
        HiddenFault {
            fault,
            begun,
            actions: Vec::new(),
            remedy,
            supervisor: None,
            last_sequence: 0,
        }
    }

    /// Records the operator's actions since the last call. Returns true if the fault is repaired.
    /// After an error, the next call connects again, because the operator may have started another
    /// supervisor.
    pub async fn poll(&mut self, address: &Address) -> Result<bool, ControlError> {
        let supervisor = match self.supervisor.take() {
            Some(supervisor) => supervisor,
            None => SupervisorClient::connect(address).await?,
        };
        let is_over = supervisor.faults().await?.iter().all(|fault| fault.id != self.fault.id);
        let is_repaired = is_over && supervisor.status().await?.ready;
        let events = supervisor.events(self.last_sequence, 1000, Duration::ZERO).await?;
        self.supervisor = Some(supervisor);
        for event in &events {
            self.last_sequence = self.last_sequence.max(event.sequence);
            let is_own = event.fault.as_ref().is_some_and(|fault| fault.id == self.fault.id);
            if is_own && event.kind == EventKind::FaultBegan {
                // The events up to here result from the fault, and not from the operator.
                self.actions.clear();
            } else if event.time_millis >= self.fault.since_millis {
                self.actions.extend(action_from_event(event, &self.fault, self.remedy));
            }
        }
        Ok(is_repaired)
    }
}
