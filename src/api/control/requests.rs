//! Requests to the supervisor about nodes, members, faults and events.

use std::time::Duration;

use crate::client::{
    ACTION_TIMEOUT, SHORT_TIMEOUT, SupervisorClient, guarded, refused_with_kind, wire_millis,
};
use crate::error::{ControlError, TextField, text};
use crate::event::Event;
use crate::faults::{InjectionResult, nodes};
use crate::json;
use crate::types::{Action, LeaderTransfer, SnapshotResult};
use kvraft_chaos::{Fault, Injection};
use kvraft_config::Region;
use kvraft_types::NodeId;

/// Extra time for the supervisor's response after the timeout of the request itself.
const RESPONSE_GRACE: Duration = Duration::from_secs(10);

/// Converts the field `unfinished` of a response to an error. An empty text means success.
fn unfinished(missing: TextField<'_>) -> Result<(), ControlError> {
    let missing = text("unfinished", missing)?;
    if missing.is_empty() { Ok(()) } else { Err(ControlError::Unfinished(missing)) }
}

impl SupervisorClient {
    /// Performs `action` on `node` (`None`: the leader). Returns the affected node when the action
    /// is done. `yes` allows it even if a protected cluster loses its quorum.
    pub async fn act(
        &self,
        node: Option<NodeId>,
        action: Action,
        yes: bool,
    ) -> Result<NodeId, ControlError> {
        let mut request = self.supervisor().act_request();
        request.get().set_node(node.map_or(0, |node| node.0));
        request.get().set_action(action.into());
        request.get().set_yes(yes);
        let response = self.call(ACTION_TIMEOUT, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("act"))?;
        refused_with_kind(answer.get_refused(), answer.get_refusal_kind())?;
        Ok(NodeId(answer.get_node()))
    }

    /// Adds a node to the cluster: a new one, or `node` if it was added before but has not finished
    /// joining. It becomes a voter once it has caught up, unless `learner` is set. Returns its id.
    pub async fn member_add(
        &self,
        node: Option<NodeId>,
        learner: bool,
        timeout: Duration,
    ) -> Result<NodeId, ControlError> {
        self.member_add_in(None, node, learner, timeout).await
    }

    /// Like [`member_add`](Self::member_add), but chooses the region of a new node.
    pub async fn member_add_in(
        &self,
        region: Option<Region>,
        node: Option<NodeId>,
        learner: bool,
        timeout: Duration,
    ) -> Result<NodeId, ControlError> {
        let mut request = self.supervisor().member_add_request();
        request.get().set_region(region.map(String::from).unwrap_or_default());
        request.get().set_node(node.map_or(0, |node| node.0));
        request.get().set_learner(learner);
        request.get().set_timeout_millis(wire_millis(timeout));
        let response = self.call(timeout + RESPONSE_GRACE, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("memberAdd"))?;
        refused_with_kind(answer.get_refused(), answer.get_refusal_kind())?;
        unfinished(answer.get_unfinished())?;
        Ok(NodeId(answer.get_node()))
    }

    /// Promotes a learner to a voter once it has caught up.
    pub async fn member_promote(
        &self,
        node: NodeId,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        let mut request = self.supervisor().member_promote_request();
        request.get().set_node(node.0);
        request.get().set_timeout_millis(wire_millis(timeout));
        let response = self.call(timeout + RESPONSE_GRACE, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("memberPromote"))?;
        refused_with_kind(answer.get_refused(), answer.get_refusal_kind())?;
        unfinished(answer.get_unfinished())
    }

    /// Removes a node from the cluster and stops its process. `purge` deletes its data too.
    pub async fn member_remove(
        &self,
        node: NodeId,
        purge: bool,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        let mut request = self.supervisor().member_remove_request();
        request.get().set_node(node.0);
        request.get().set_purge(purge);
        request.get().set_timeout_millis(wire_millis(timeout));
        let response = self.call(timeout + RESPONSE_GRACE, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("memberRemove"))?;
        refused_with_kind(answer.get_refused(), answer.get_refusal_kind())?;
        unfinished(answer.get_unfinished())
    }

    /// Transfers leadership to `to`, or to the most up-to-date follower.
    pub async fn transfer(
        &self,
        to: Option<NodeId>,
        timeout: Duration,
    ) -> Result<LeaderTransfer, ControlError> {
        let mut request = self.supervisor().transfer_request();
        request.get().set_to(to.map_or(0, |node| node.0));
        request.get().set_timeout_millis(wire_millis(timeout));
        let response = self.call(timeout + RESPONSE_GRACE, request.send().promise).await?;
        let malformed = ControlError::malformed("transfer");
        let answer = response.get().map_err(&malformed)?;
        refused_with_kind(answer.get_refused(), answer.get_refusal_kind())?;
        unfinished(answer.get_unfinished())?;
        LeaderTransfer::read(answer.get_handover().map_err(&malformed)?)
    }

    /// Takes a snapshot on `node`, or on every running node.
    pub async fn take_snapshot(
        &self,
        node: Option<NodeId>,
        timeout: Duration,
    ) -> Result<Vec<SnapshotResult>, ControlError> {
        let mut request = self.supervisor().take_snapshot_request();
        request.get().set_node(node.map_or(0, |node| node.0));
        request.get().set_timeout_millis(wire_millis(timeout));
        let response = self.call(timeout + RESPONSE_GRACE, request.send().promise).await?;
        let malformed = ControlError::malformed("takeSnapshot");
        let answer = response.get().map_err(&malformed)?;
        refused_with_kind(answer.get_refused(), answer.get_refusal_kind())?;
        unfinished(answer.get_unfinished())?;
        let taken = answer.get_taken().map_err(&malformed)?;
        taken.iter().map(SnapshotResult::read).collect()
    }

    /// Injects a fault. Returns when every node that responds has applied it. `yes` allows it even
    /// if a protected cluster loses its quorum.
    pub async fn inject(
        &self,
        injection: &Injection,
        yes: bool,
    ) -> Result<InjectionResult, ControlError> {
        let mut request = self.supervisor().inject_request();
        request.get().set_injection(json::encode(injection));
        request.get().set_yes(yes);
        let response = self.call(ACTION_TIMEOUT, request.send().promise).await?;
        let malformed = ControlError::malformed("inject");
        let answer = response.get().map_err(&malformed)?;
        guarded(answer.get_refused(), answer.get_guarded())?;
        let warning = answer.get_warning().map_err(&malformed)?.to_string().unwrap_or_default();
        Ok(InjectionResult {
            fault: json::read("fault", answer.get_fault())?,
            warning: Some(warning).filter(|warning| !warning.is_empty()),
            unheard: nodes(answer.get_unheard())?,
        })
    }

    /// Returns the active faults.
    pub async fn faults(&self) -> Result<Vec<Fault>, ControlError> {
        let request = self.supervisor().faults_request();
        let response = self.call(SHORT_TIMEOUT, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("faults"))?;
        json::read("faults", answer.get_faults())
    }

    /// Returns the first `limit` events after sequence number `after`, or the newest ones if
    /// `after` is 0. If there are none, waits up to `wait` for one.
    pub async fn events(
        &self,
        after: u64,
        limit: u32,
        wait: Duration,
    ) -> Result<Vec<Event>, ControlError> {
        let mut request = self.supervisor().events_request();
        request.get().set_after(after);
        request.get().set_limit(limit);
        request.get().set_wait_millis(u32::try_from(wait.as_millis()).unwrap_or(u32::MAX));
        let deadline = SHORT_TIMEOUT.saturating_add(wait);
        let response = self.call(deadline, request.send().promise).await?;
        let malformed = ControlError::malformed("events");
        let answer = response.get().map_err(&malformed)?;
        answer.get_events().map_err(&malformed)?.iter().map(Event::read).collect()
    }
}
