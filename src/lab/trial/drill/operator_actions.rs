//! Operator's actions during a drill, as recorded in the cluster's events.

use serde::Serialize;

use super::exercise::Remedy;
use kvraft_chaos::{Fault, FaultId};
use kvraft_control::Event;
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
    let detail = event.detail.as_str();
    let by_hand = detail == "on request";
    let concerned = event.node.is_some_and(|node| fault.nodes.contains(&node));
    let (what, repairs) = match event.kind.as_str() {
        "node-started" if detail.ends_with("(asked)") => ("started", true),
        "node-resumed" if by_hand => ("resumed", true),
        "node-killed" if by_hand => ("killed", false),
        "node-paused" if by_hand => ("paused", false),
        "member-joining" => ("added", false),
        "member-promoted" => ("promoted", false),
        "member-removed" => ("removed", false),
        // A leadership transfer does no harm, so it is never needless.
        "leadership-transferred" => return Some(new_action(event, "leadership transferred", true)),
        "fault-ended" if is_healed(event, fault.id) => {
            // Healing does not count as a repair if the cluster's own commands could have repaired
            // the fault.
            return Some(new_action(event, "healed", remedy == Remedy::Heal));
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

/// Returns true if someone healed the fault.
fn is_healed(event: &Event, id: FaultId) -> bool {
    let ended = event.fault.as_ref().is_some_and(|fault| fault.id == id);
    ended && event.detail.contains(", healed after ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::{ClusterView, FaultSpec, Injection, NodeFault, NodeSelector};
    use kvraft_consensus::FaultModel;

    fn fault() -> Fault {
        let spec = FaultSpec::Node { nodes: vec![NodeSelector::Leader], fault: NodeFault::Kill };
        let injection = Injection {
            wish: spec,
            flap: None,
            duration_millis: None,
            by: "a drill".into(),
            blind: true,
        };
        let all = [1, 2, 3].map(NodeId).into();
        let view = ClusterView { all, leader: Some(NodeId(2)), ..ClusterView::default() };
        injection.start(FaultId(7), &view, FaultModel::Crash, 0).unwrap()
    }

    fn event(node: u64, kind: &str, detail: &str) -> Event {
        let node = Some(NodeId(node)).filter(|node| node.0 > 0);
        let kind = kind.into();
        let detail = detail.into();
        Event { sequence: 1, time_millis: 5, node, kind, detail, fault: None }
    }

    #[test]
    fn an_action_helps_only_if_it_targets_the_fault() {
        let of = |event: &Event, remedy| {
            action_from_event(event, &fault(), remedy).map(|action| action.helped)
        };
        let start = |node| event(node, "node-started", "pid 12 (asked)");
        assert_eq!(of(&start(2), Remedy::Node), Some(true));
        assert_eq!(of(&start(3), Remedy::Node), Some(false));
        assert_eq!(of(&event(2, "node-started", "pid 12 (killed)"), Remedy::Node), None);
        assert_eq!(of(&event(1, "node-killed", "on request"), Remedy::Node), Some(false));
        assert_eq!(of(&event(2, "node-killed", "to stay dead"), Remedy::Node), None);
        let ended = |id, detail| {
            let fault = Some(Box::new(Fault { id: FaultId(id), ..fault() }));
            Event { fault, ..event(0, "fault-ended", detail) }
        };
        let heal = |id| ended(id, "fault 7: x, healed after 2s: no");
        assert_eq!(of(&heal(7), Remedy::Heal), Some(true));
        assert_eq!(of(&heal(7), Remedy::Node), Some(false));
        assert_eq!(of(&heal(8), Remedy::Heal), None);
        assert_eq!(of(&ended(7, "fault 7: x, its time was over: y"), Remedy::Heal), None);
    }
}
