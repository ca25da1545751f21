//! Operator's actions during a drill, as recorded in the cluster's events.

use serde::Serialize;

use super::exercise::Remedy;
use kvraft_chaos::{Fault, FaultId};
use kvraft_control::{Cause, Event, EventKind};
use kvraft_types::NodeId;

/// Operator's action on the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OperatorAction {
    /// Unix time in milliseconds.
    pub time_millis: u64,
    pub node: Option<NodeId>,
    /// Description of the action.
    pub what: String,
    /// True if the action was part of the repair.
    pub helped: bool,
}

/// Returns the action that `event` records, if it records one. `fault` is the fault to be repaired.
pub fn action_from_event(event: &Event, fault: &Fault, remedy: Remedy) -> Option<OperatorAction> {
    let concerned = event.node.is_some_and(|node| fault.nodes.contains(&node));
    let (what, repairs) = match (&event.kind, event.cause) {
        (EventKind::NodeStarted, Cause::Request) => ("started", true),
        (EventKind::NodeResumed, Cause::Request) => ("resumed", true),
        (EventKind::NodeKilled, Cause::Request) => ("killed", false),
        (EventKind::NodePaused, Cause::Request) => ("paused", false),
        (EventKind::MemberJoining, _) => ("added", false),
        (EventKind::MemberPromoted, _) => ("promoted", false),
        (EventKind::MemberRemoved, _) => ("removed", false),
        // A leadership transfer does no harm, so it is never needless.
        (EventKind::LeadershipTransferred, _) => {
            return Some(new_action(event, "leadership transferred", true));
        }
        (EventKind::FaultEnded, Cause::Healed) if is_about(event, fault.id) => {
            // In production, no single command brings a dead or frozen node back.
            return Some(new_action(event, "healed", remedy != Remedy::Node));
        }
        _ => return None,
    };
    Some(new_action(event, what, repairs && concerned && remedy == Remedy::Node))
}

fn new_action(event: &Event, what: &str, helped: bool) -> OperatorAction {
    let Event { node, time_millis, .. } = event;
    let what = node.map_or_else(|| what.to_owned(), |node| format!("node {node} {what}"));
    OperatorAction { time_millis: *time_millis, node: *node, what, helped }
}

fn is_about(event: &Event, id: FaultId) -> bool {
    event.fault.as_ref().is_some_and(|fault| fault.id == id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::{ClusterView, FaultSpec, Injection, NodeFault, NodeSelector};
    use kvraft_core_api::FaultModel;

    fn fault() -> Fault {
        let spec = FaultSpec::Node { nodes: vec![NodeSelector::Leader], fault: NodeFault::Kill };
        let mut injection = Injection::new(spec, "a drill");
        injection.blind = true;
        let all = [1, 2, 3].map(NodeId).into();
        let view = ClusterView { all, leader: Some(NodeId(2)), ..ClusterView::default() };
        injection.start(FaultId(7), &view, FaultModel::Crash, 0).unwrap()
    }

    fn event(node: u64, kind: EventKind, cause: Cause) -> Event {
        let mut event = Event::new(5, kind);
        event.node = Some(NodeId(node)).filter(|node| node.0 > 0);
        event.cause = cause;
        event
    }

    #[test]
    fn an_action_helps_only_if_it_targets_the_fault() {
        use EventKind::{FaultEnded, NodeKilled, NodeStarted};
        let of = |event: &Event, remedy| {
            action_from_event(event, &fault(), remedy).map(|action| action.helped)
        };
        let start = |node| event(node, NodeStarted, Cause::Request);
        assert_eq!(of(&start(2), Remedy::Node), Some(true));
        assert_eq!(of(&start(3), Remedy::Node), Some(false));
        assert_eq!(of(&event(2, NodeStarted, Cause::Other), Remedy::Node), None);
        assert_eq!(of(&event(1, NodeKilled, Cause::Request), Remedy::Node), Some(false));
        assert_eq!(of(&event(2, NodeKilled, Cause::Other), Remedy::Node), None);
        let ended = |id, cause| {
            let mut fault = fault();
            fault.id = FaultId(id);
            let mut ended = event(0, FaultEnded, cause);
            ended.fault = Some(Box::new(fault));
            ended
        };
        assert_eq!(of(&ended(7, Cause::Healed), Remedy::Heal), Some(true));
        assert_eq!(of(&ended(7, Cause::Healed), Remedy::Node), Some(false));
        assert_eq!(of(&ended(8, Cause::Healed), Remedy::Heal), None);
        assert_eq!(of(&ended(7, Cause::Other), Remedy::Heal), None);
    }
}
