//! Observations of a live cluster and its history, for a scenario's conditions and expectations.

use std::time::Duration;

use super::check::{TrialCheck, Unmet};
use super::injected_fault::InjectedFault;
use kvraft_chaos::scenario::calls::{CallOutcome, CallSample};
use kvraft_chaos::scenario::expectation::OperationKind;
use kvraft_chaos::scenario::{Answered, Roles};
use kvraft_checker::history::{History, Outcome};
use kvraft_control::{ClusterStatus, NodeStatus, State, SupervisorClient, named_clients};
use kvraft_types::NodeId;

/// Returns true if there is a leader and every member follows it closely. That includes stopped
/// members, for which the supervisor does not wait.
pub(crate) fn is_ready(status: &ClusterStatus) -> bool {
    let runs =
        |id: &NodeId| status.nodes.iter().any(|it| it.node == *id && it.state == State::Running);
    let leader = leader_of(status);
    let members = leader.into_iter().flat_map(|it| it.voters.iter().chain(&it.learners));
    status.ready && members.copied().all(|id| runs(&id))
}

pub(crate) fn roles(status: &ClusterStatus) -> Roles {
    let with_state = |state| {
        status.nodes.iter().filter(|node| node.state == state).map(|node| node.node).collect()
    };
    Roles {
        view: status.view(),
        fault_model: status.fault_model(),
        running: with_state(State::Running),
        stopped: with_state(State::Stopped),
    }
}

/// Returns the leader's status.
pub(crate) fn leader_of(status: &ClusterStatus) -> Option<&NodeStatus> {
    let leader = status.nodes.iter().find(|state| Some(state.node) == status.leader)?;
    leader.report.as_ref()
}

/// Returns the reads and writes that got a response. `began` is the scenario's start in nanoseconds
/// of the trial.
pub(crate) fn answered(history: &History, began: u64) -> Vec<Answered> {
    let since = |nanos: u64| nanos.checked_sub(began).map(Duration::from_nanos);
    let answered = history.operations.iter().filter_map(|operation| {
        let is_ok = matches!(operation.outcome, Outcome::Ok { .. } | Outcome::Mismatch);
        let called = operation.called.time?;
        let answered = operation.ended?.time?;
        let only_looks = operation.call.only_looks();
        let calls = if only_looks { OperationKind::Reads } else { OperationKind::Writes };
        let called = since(called)?;
        let answered = since(answered)?;
        is_ok.then_some(Answered { calls, called, answered })
    });
    answered.collect()
}

/// Returns the operations that have ended, in that order.
pub(crate) fn calls(history: &History, began: u64) -> Vec<CallSample> {
    let mut samples = Vec::from_iter(history.operations.iter().filter_map(|operation| {
        let ended = operation.ended?.time?;
        Some(CallSample {
            time: Duration::from_nanos(ended.checked_sub(began)?),
            latency: Duration::from_nanos(ended.saturating_sub(operation.called.time?)),
            count: 1,
            outcome: match operation.outcome {
                Outcome::Ok { .. } | Outcome::Mismatch => CallOutcome::Served,
                Outcome::Failed | Outcome::Unknown => CallOutcome::Failed,
            },
        })
    }));
    samples.sort_by_key(|sample| sample.time);
    samples
}

/// Returns an undecided check if one of the `injected` faults never met its named client.
pub(crate) async fn check_fired(
    supervisor: &SupervisorClient,
    injected: &[InjectedFault],
) -> Option<TrialCheck> {
    let faults = named_clients::status(supervisor).await.ok()?.client_faults;
    let is_own = |id| injected.iter().any(|it| it.id == Some(id));
    let missed = faults.iter().find(|fault| fault.fired == 0 && is_own(fault.id))?;
    Some(TrialCheck::new("faults of clients", Err(Unmet::Unseen(missed.to_string()))))
}
