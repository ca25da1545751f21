//! Types and methods of the control interface in their released shapes.
//!
//! They contain [released faults](kvraft_chaos::released), or lack facts that the working types
//! have. Only the library and its users need them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::client::SupervisorClient;
use crate::error::ControlError;
use crate::event::{Cause, EventKind};
use crate::requests;
use crate::types::{Action, LeaderTransfer, SnapshotResult};
use kvraft_chaos::released::{Fault, Injection, NewerFault};
use kvraft_schema::control_capnp as schema;
use kvraft_types::NodeId;

/// Event in the history of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// Sequence number, starting at 1 and consecutive for the lifetime of the cluster's directory.
    pub sequence: u64,
    /// Unix time of the event.
    pub time_millis: u64,
    /// Affected node. `None` for events of the whole cluster.
    pub node: Option<NodeId>,
    /// Stable word such as `node-started`, `node-exited` or `leader-changed`.
    pub kind: String,
    pub detail: String,
    /// Fault that began or ended. The fault of a drill is hidden when it begins and shown when it
    /// ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<Box<Fault>>,
}

/// The event loses a fault that is newer than its shape. Its detail still names that fault.
impl From<crate::Event> for Event {
    fn from(event: crate::Event) -> Event {
        Event {
            sequence: event.sequence,
            time_millis: event.time_millis,
            node: event.node,
            kind: event.kind.into(),
            detail: event.detail,
            fault: event.fault.and_then(|fault| Fault::try_from(*fault).ok()).map(Box::new),
        }
    }
}

impl From<Event> for crate::Event {
    fn from(event: Event) -> crate::Event {
        let kind = EventKind::from(event.kind);
        crate::Event {
            sequence: event.sequence,
            time_millis: event.time_millis,
            node: event.node,
            cause: Cause::of_record(None, &kind, &event.detail),
            kind,
            detail: event.detail,
            fault: event.fault.map(|fault| Box::new((*fault).into())),
        }
    }
}

impl Event {
    /// Writes the event to a Cap'n Proto builder.
    pub fn write(&self, to: schema::event::Builder<'_>) {
        crate::Event::from(self.clone()).write(to);
    }

    /// Reads the event from a Cap'n Proto message.
    pub fn read(from: schema::event::Reader<'_>) -> Result<Event, ControlError> {
        crate::Event::read(from).map(Event::from)
    }
}

/// Fault that was injected.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InjectionResult {
    pub fault: Fault,
    /// Warning for the operator.
    pub warning: Option<String>,
    /// Nodes that are alive but did not respond. The fault applies to them once they do.
    pub unheard: Vec<NodeId>,
}

fn to_released(fault: kvraft_chaos::Fault) -> Result<Fault, ControlError> {
    let malformed =
        |why: NewerFault| ControlError::Malformed { field: "fault", why: why.to_string() };
    fault.try_into().map_err(malformed)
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
        Ok(requests::act(self, node, action, yes).await?)
    }

    /// Adds a node to the cluster: a new one, or `node` if it was added before but has not finished
    /// joining. It becomes a voter once it has caught up, unless `learner` is set. Returns its id.
    pub async fn member_add(
        &self,
        node: Option<NodeId>,
        learner: bool,
        timeout: Duration,
    ) -> Result<NodeId, ControlError> {
        Ok(requests::member_add(self, node, learner, timeout).await?)
    }

    /// Promotes a learner to a voter once it has caught up.
    pub async fn member_promote(
        &self,
        node: NodeId,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        Ok(requests::member_promote(self, node, timeout).await?)
    }

    /// Removes a node from the cluster and stops its process. `purge` deletes its data too.
    pub async fn member_remove(
        &self,
        node: NodeId,
        purge: bool,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        Ok(requests::member_remove(self, node, purge, timeout).await?)
    }

    /// Transfers leadership to `to`, or to the most up-to-date follower.
    pub async fn transfer(
        &self,
        to: Option<NodeId>,
        timeout: Duration,
    ) -> Result<LeaderTransfer, ControlError> {
        Ok(requests::transfer(self, to, timeout).await?)
    }

    /// Takes a snapshot on `node`, or on every running node.
    pub async fn take_snapshot(
        &self,
        node: Option<NodeId>,
        timeout: Duration,
    ) -> Result<Vec<SnapshotResult>, ControlError> {
        Ok(requests::take_snapshot(self, node, timeout).await?)
    }

    /// Injects a fault. Returns when every node that responds has applied it. `yes` allows it even
    /// if a protected cluster loses its quorum.
    pub async fn inject(
        &self,
        injection: &Injection,
        yes: bool,
    ) -> Result<InjectionResult, ControlError> {
        let injected = requests::inject(self, &injection.clone().into(), yes).await?;
        let crate::InjectionResult { fault, warning, unheard } = injected;
        Ok(InjectionResult { fault: to_released(fault)?, warning, unheard })
    }

    /// Returns the active faults.
    pub async fn faults(&self) -> Result<Vec<Fault>, ControlError> {
        requests::faults(self).await?.into_iter().map(to_released).collect()
    }

    /// Returns the first `limit` events after sequence number `after`, or the newest ones if
    /// `after` is 0. If there are none, waits up to `wait` for one.
    pub async fn events(
        &self,
        after: u64,
        limit: u32,
        wait: Duration,
    ) -> Result<Vec<Event>, ControlError> {
        let events = requests::events(self, after, limit, wait).await?;
        Ok(events.into_iter().map(Event::from).collect())
    }
}
