//! Events in the history of a cluster.
//!
//! Programs decide by an event's [`EventKind`], its [`Cause`] and its fault. Its detail is a
//! sentence for people, which may change in any version.

use serde::{Deserialize, Serialize};
use strum::{Display, EnumIter, EnumString, IntoEnumIterator, IntoStaticStr};

use crate::error::{ControlError, optional_node, text};
use crate::json;
use kvraft_chaos::Fault;
use kvraft_schema::control_capnp as schema;
use kvraft_types::NodeId;

/// Event in the history of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// Sequence number, starting at 1 and consecutive for the lifetime of the cluster's directory.
    pub sequence: u64,
    /// Unix time of the event.
    pub time_millis: u64,
    /// Affected node. `None` for events of the whole cluster.
    pub node: Option<NodeId>,
    pub kind: EventKind,
    /// It is stored in the history, but is not among the JSON fields for users.
    #[serde(skip)]
    pub cause: Cause,
    pub detail: String,
    /// Fault that began or ended. The fault of a drill is hidden when it begins and shown when it
    /// ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<Box<Fault>>,
}

/// Kind of event. Its name, such as `node-started`, is stable.
#[derive(Clone, Debug, PartialEq, Eq, Display, EnumIter, EnumString, Serialize, Deserialize)]
#[strum(serialize_all = "kebab-case")]
#[serde(from = "String", into = "String")]
#[non_exhaustive]
pub enum EventKind {
    AlertFires,
    AlertOver,
    ClusterDown,
    ClusterGoingDown,
    ClusterRecovered,
    ClusterUp,
    FaultBegan,
    FaultEnded,
    FaultFired,
    FileRestored,
    HealthChanged,
    LeaderChanged,
    LeaderHandover,
    LeaderLost,
    LeadershipTransferred,
    LiarConvicted,
    LogCorrupted,
    MemberAdded,
    MemberJoining,
    MemberPromoted,
    MemberRemoved,
    NodeAdopted,
    NodeCrashLooping,
    NodeExited,
    NodeKilled,
    NodeNotStarted,
    NodePaused,
    NodeResponsive,
    NodeResumed,
    NodeRunning,
    NodeStarted,
    NodeStopped,
    NodeUnresponsive,
    NodeVersion,
    PortChanged,
    SnapshotTaken,
    StaleState,
    SupervisorReplaced,
    SupervisorStarted,
    SupervisorStopped,
    TimeoutsChanged,
    TrialUnknown,
    TrialValid,
    TrialViolation,
    /// Kind that a newer version or a user's program has recorded.
    #[strum(default)]
    Other(String),
}

impl EventKind {
    /// Returns the kinds that this version records.
    pub fn known() -> impl Iterator<Item = EventKind> {
        EventKind::iter().filter(|kind| !matches!(kind, EventKind::Other(_)))
    }
}

impl From<String> for EventKind {
    fn from(name: String) -> EventKind {
        EventKind::from(name.as_str())
    }
}

impl From<EventKind> for String {
    fn from(kind: EventKind) -> String {
        kind.to_string()
    }
}

/// Reason why an event happened, as far as programs must know it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, EnumString, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
#[non_exhaustive]
pub enum Cause {
    /// The supervisor was asked to start, kill, pause or resume the node.
    Request,
    /// Someone healed the fault.
    Healed,
    /// The node exited because another process sent SIGKILL or SIGTERM to it or to its sidecar.
    Signal,
    /// The node exited without a message, and its supervisor could not learn the exit status.
    Unobserved,
    #[default]
    Other,
}

impl Cause {
    /// Returns the cause that a line of `events.jsonl` has as `word`. In a stored line without one,
    /// the sentence must tell it. Those sentences are fixed, whatever this version writes.
    fn of_record(word: Option<&str>, kind: &EventKind, detail: &str) -> Cause {
        use EventKind::{FaultEnded, NodeKilled, NodePaused, NodeResumed, NodeStarted};
        if let Some(word) = word {
            return word.parse().unwrap_or_default();
        }
        match kind {
            NodeStarted if detail.ends_with("(asked)") => Cause::Request,
            NodeKilled | NodePaused | NodeResumed if detail == "on request" => Cause::Request,
            FaultEnded if detail.contains(", healed after ") => Cause::Healed,
            _ => Cause::Other,
        }
    }
}

/// Line of `events.jsonl`.
#[derive(Serialize, Deserialize)]
struct Line<E> {
    #[serde(flatten)]
    event: E,
    cause: Option<String>,
}

impl Event {
    /// Returns an event of the whole cluster, without a number, a cause, a detail or a fault.
    pub fn new(time_millis: u64, kind: EventKind) -> Event {
        let cause = Cause::Other;
        Event {
            sequence: 0,
            time_millis,
            node: None,
            kind,
            cause,
            detail: String::new(),
            fault: None,
        }
    }

    /// Returns the event as a line of `events.jsonl`, without the line break.
    pub fn to_line(&self) -> serde_json::Result<Vec<u8>> {
        let cause = Some(<&str>::from(self.cause).to_owned());
        serde_json::to_vec(&Line { event: self, cause })
    }

    pub fn from_line(line: &[u8]) -> serde_json::Result<Event> {
        let Line::<Event> { event, cause } = serde_json::from_slice(line)?;
        let cause = Cause::of_record(cause.as_deref(), &event.kind, &event.detail);
        Ok(Event { cause, ..event })
    }

    /// Writes the event to a Cap'n Proto builder.
    pub fn write(&self, mut to: schema::event::Builder<'_>) {
        to.set_sequence(self.sequence);
        to.set_time_millis(self.time_millis);
        to.set_node(self.node.map_or(0, |id| id.0));
        to.set_kind(self.kind.to_string());
        to.set_cause(<&str>::from(self.cause));
        to.set_detail(self.detail.as_str());
        if let Some(fault) = &self.fault {
            to.set_fault(json::encode(fault));
        }
    }

    /// Reads the event from a Cap'n Proto message.
    pub fn read(from: schema::event::Reader<'_>) -> Result<Event, ControlError> {
        let fault = from.has_fault().then(|| json::read("fault", from.get_fault()));
        Ok(Event {
            sequence: from.get_sequence(),
            time_millis: from.get_time_millis(),
            node: optional_node(from.get_node()),
            kind: text("kind", from.get_kind())?.into(),
            cause: text("cause", from.get_cause())?.parse().unwrap_or_default(),
            detail: text("detail", from.get_detail())?,
            fault: fault.transpose()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::{ClusterView, FaultId, FaultSpec, Injection, NodeSelector};
    use kvraft_core_api::FaultModel;

    fn older(kind: &str, detail: &str) -> Event {
        let line = serde_json::json!({
            "sequence": 1, "time_millis": 5, "node": 2, "kind": kind, "detail": detail
        });
        Event::from_line(line.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn the_sentence_of_a_release_tells_the_cause() {
        for (kind, detail, cause) in [
            ("node-started", "pid 12 (asked)", Cause::Request),
            ("node-started", "pid 12 (killed)", Cause::Other),
            ("node-killed", "on request", Cause::Request),
            ("node-killed", "stays down", Cause::Other),
            ("node-resumed", "by another process", Cause::Other),
            ("fault-ended", "fault 7: kill 2, healed after 2s: no entry committed", Cause::Healed),
            ("fault-ended", "fault 7: kill 2, it expired: no entry committed", Cause::Other),
        ] {
            assert_eq!(older(kind, detail).cause, cause, "{kind}: {detail}");
        }
    }

    #[test]
    fn a_recorded_cause_does_not_depend_on_the_sentence() {
        let requested = Event { cause: Cause::Request, ..older("node-killed", "other words") };
        let not_requested = Event { cause: Cause::Other, ..older("node-killed", "on request") };
        for event in [requested, not_requested, older("of-a-newer-version", "")] {
            assert_eq!(Event::from_line(&event.to_line().unwrap()).unwrap(), event);
            let mut message = capnp::message::Builder::new_default();
            event.write(message.init_root());
            assert_eq!(Event::read(message.get_root_as_reader().unwrap()).unwrap(), event);
        }
    }

    #[test]
    fn the_retired_field_of_a_message_is_ignored() {
        let view = ClusterView { all: [1, 2].map(NodeId).into(), ..ClusterView::default() };
        let spec = FaultSpec::Isolate { nodes: vec![NodeSelector::Node(NodeId(1))] };
        let fault = Injection::new(spec, "").start(FaultId(1), &view, FaultModel::Crash, 0);
        let fault = Some(Box::new(fault.unwrap()));
        let event = Event { fault, cause: Cause::Healed, ..Event::new(5, EventKind::FaultEnded) };
        let mut message = capnp::message::Builder::new_default();
        let mut root = message.init_root::<schema::event::Builder<'_>>();
        event.write(root.reborrow());
        root.reborrow().init_retired().init_as::<schema::retired::Builder<'_>>().set_node(7);
        assert_eq!(Event::read(root.into_reader()).unwrap(), event);
    }

    #[test]
    fn users_see_the_name_of_any_kind_but_no_cause() {
        for kind in ["node-started", "of-a-newer-version"] {
            let json = serde_json::to_value(older(kind, "")).unwrap();
            assert_eq!(json["kind"], kind);
            assert_eq!(json.get("cause"), None);
        }
    }
}
