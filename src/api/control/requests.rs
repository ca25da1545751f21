//! Requests to the supervisor whose results have working types.
//!
//! The library exports [`SupervisorClient`] with all its methods. Its methods of the same names
//! call these functions, and convert the results to their [released](crate::released) shapes.

use std::time::Duration;

use crate::client::{
    ACTION_TIMEOUT, SHORT_TIMEOUT, SupervisorClient, guarded, refused, wire_millis,
};
use crate::error::{ControlError, TextField, optional};
use crate::event::Event;
use crate::faults::{InjectionResult, nodes};
use crate::payload::working;
use crate::refusal::{RefusalKind, Refused, RequestError};
use crate::types::{Action, LeaderTransfer, SnapshotResult};
use kvraft_chaos::{Fault, Injection};
use kvraft_types::{NodeId, Term};

/// Converts the fields `refused` and `unfinished` of a response to an error. Two empty texts mean
/// success.
fn unfinished(
    refusal: capnp::Result<capnp::text::Reader<'_>>,
    missing: capnp::Result<capnp::text::Reader<'_>>,
) -> Result<(), ControlError> {
    refused(refusal)?;
    match refused(missing) {
        Err(ControlError::Refused(missing)) => Err(ControlError::Unfinished(missing.why)),
        other => other,
    }
}

/// Extra time for the supervisor's response after the timeout of the request itself.
const RESPONSE_GRACE: Duration = Duration::from_secs(10);

/// Adds the field `refusalKind` of a response to its refusal, if it has one.
fn with_kind(result: Result<(), ControlError>, word: TextField<'_>) -> Result<(), RequestError> {
    let Err(ControlError::Refused(refusal)) = result else { return Ok(result?) };
    let kind = RefusalKind::of_response(optional("refusalKind", word)?.as_deref(), &refusal);
    Err(RequestError::Refused(Refused { kind, why: refusal.why }))
}

/// Performs `action` on `node` (`None`: the leader). Returns the affected node when the action
/// is done. `yes` allows it even if a protected cluster loses its quorum.
pub async fn act(
    client: &SupervisorClient,
    node: Option<NodeId>,
    action: Action,
    yes: bool,
) -> Result<NodeId, RequestError> {
    let mut request = client.supervisor().act_request();
    request.get().set_node(node.map_or(0, |node| node.0));
    request.get().set_action(action.into());
    request.get().set_yes(yes);
    let response = client.call(ACTION_TIMEOUT, request.send().promise).await?;
    let answer = response.get().map_err(ControlError::malformed("act"))?;
    with_kind(guarded(answer.get_refused(), answer.get_guarded()), answer.get_refusal_kind())?;
    Ok(NodeId(answer.get_node()))
}

/// Adds a node to the cluster: a new one, or `node` if it was added before but has not finished
/// joining. It becomes a voter once it has caught up, unless `learner` is set. Returns its id.
pub async fn member_add(
    client: &SupervisorClient,
    node: Option<NodeId>,
    learner: bool,
    timeout: Duration,
) -> Result<NodeId, RequestError> {
    let mut request = client.supervisor().member_add_request();
    request.get().set_node(node.map_or(0, |node| node.0));
    request.get().set_learner(learner);
    request.get().set_timeout_millis(wire_millis(timeout));
    let response = client.call(timeout + RESPONSE_GRACE, request.send().promise).await?;
    let answer = response.get().map_err(ControlError::malformed("memberAdd"))?;
    with_kind(
        unfinished(answer.get_refused(), answer.get_unfinished()),
        answer.get_refusal_kind(),
    )?;
    Ok(NodeId(answer.get_node()))
}

/// Promotes a learner to a voter once it has caught up.
pub async fn member_promote(
    client: &SupervisorClient,
    node: NodeId,
    timeout: Duration,
) -> Result<(), RequestError> {
    let mut request = client.supervisor().member_promote_request();
    request.get().set_node(node.0);
    request.get().set_timeout_millis(wire_millis(timeout));
    let response = client.call(timeout + RESPONSE_GRACE, request.send().promise).await?;
    let answer = response.get().map_err(ControlError::malformed("memberPromote"))?;
    with_kind(unfinished(answer.get_refused(), answer.get_unfinished()), answer.get_refusal_kind())
}

/// Removes a node from the cluster and stops its process. `purge` deletes its data too.
pub async fn member_remove(
    client: &SupervisorClient,
    node: NodeId,
    purge: bool,
    timeout: Duration,
) -> Result<(), RequestError> {
    let mut request = client.supervisor().member_remove_request();
    request.get().set_node(node.0);
    request.get().set_purge(purge);
    request.get().set_timeout_millis(wire_millis(timeout));
    let response = client.call(timeout + RESPONSE_GRACE, request.send().promise).await?;
    let answer = response.get().map_err(ControlError::malformed("memberRemove"))?;
    with_kind(unfinished(answer.get_refused(), answer.get_unfinished()), answer.get_refusal_kind())
}

/// Transfers leadership to `to`, or to the most up-to-date follower.
pub async fn transfer(
    client: &SupervisorClient,
    to: Option<NodeId>,
    timeout: Duration,
) -> Result<LeaderTransfer, RequestError> {
    let mut request = client.supervisor().transfer_request();
    request.get().set_to(to.map_or(0, |node| node.0));
    request.get().set_timeout_millis(wire_millis(timeout));
    let response = client.call(timeout + RESPONSE_GRACE, request.send().promise).await?;
    let malformed = ControlError::malformed("transfer");
    let answer = response.get().map_err(&malformed)?;
    with_kind(
        unfinished(answer.get_refused(), answer.get_unfinished()),
        answer.get_refusal_kind(),
    )?;
    let handover = answer.get_handover().map_err(&malformed)?;
    Ok(LeaderTransfer {
        from: NodeId(handover.get_from()),
        to: NodeId(handover.get_to()),
        term: Term(handover.get_term()),
        took_millis: handover.get_took_millis(),
    })
}

/// Takes a snapshot on `node`, or on every running node.
pub async fn take_snapshot(
    client: &SupervisorClient,
    node: Option<NodeId>,
    timeout: Duration,
) -> Result<Vec<SnapshotResult>, RequestError> {
    let mut request = client.supervisor().take_snapshot_request();
    request.get().set_node(node.map_or(0, |node| node.0));
    request.get().set_timeout_millis(wire_millis(timeout));
    let response = client.call(timeout + RESPONSE_GRACE, request.send().promise).await?;
    let malformed = ControlError::malformed("takeSnapshot");
    let answer = response.get().map_err(&malformed)?;
    with_kind(
        unfinished(answer.get_refused(), answer.get_unfinished()),
        answer.get_refusal_kind(),
    )?;
    let taken = answer.get_taken().map_err(&malformed)?;
    Ok(taken.iter().map(SnapshotResult::read).collect::<Result<_, _>>()?)
}

/// Injects a fault. Returns when every node that responds has applied it. `yes` allows it even
/// if a protected cluster loses its quorum.
pub async fn inject(
    client: &SupervisorClient,
    injection: &Injection,
    yes: bool,
) -> Result<InjectionResult, ControlError> {
    let mut request = client.supervisor().inject_request();
    working::write_injection(injection, request.get());
    request.get().set_yes(yes);
    let response = client.call(ACTION_TIMEOUT, request.send().promise).await?;
    let malformed = ControlError::malformed("inject");
    let answer = response.get().map_err(&malformed)?;
    guarded(answer.get_refused(), answer.get_guarded())?;
    let warning = answer.get_warning().map_err(&malformed)?.to_string().unwrap_or_default();
    Ok(InjectionResult {
        fault: working::read_injected_fault(answer)?,
        warning: Some(warning).filter(|warning| !warning.is_empty()),
        unheard: nodes(answer.get_unheard())?,
    })
}

/// Returns the active faults.
pub async fn faults(client: &SupervisorClient) -> Result<Vec<Fault>, ControlError> {
    let request = client.supervisor().faults_request();
    let response = client.call(SHORT_TIMEOUT, request.send().promise).await?;
    let answer = response.get().map_err(ControlError::malformed("faults"))?;
    Ok(working::read_active_faults(answer)?)
}

/// Returns the first `limit` events after sequence number `after`, or the newest ones if
/// `after` is 0. If there are none, waits up to `wait` for one.
pub async fn events(
    client: &SupervisorClient,
    after: u64,
    limit: u32,
    wait: Duration,
) -> Result<Vec<Event>, ControlError> {
    let mut request = client.supervisor().events_request();
    request.get().set_after(after);
    request.get().set_limit(limit);
    request.get().set_wait_millis(u32::try_from(wait.as_millis()).unwrap_or(u32::MAX));
    let deadline = SHORT_TIMEOUT.saturating_add(wait);
    let response = client.call(deadline, request.send().promise).await?;
    let malformed = ControlError::malformed("events");
    let answer = response.get().map_err(&malformed)?;
    answer.get_events().map_err(&malformed)?.iter().map(Event::read).collect()
}
