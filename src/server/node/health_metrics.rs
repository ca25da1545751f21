//! Metrics from which a query can tell the cluster's health without a supervisor.

use std::collections::BTreeMap;

use kvraft_control::own_view::OwnView;
use kvraft_health::Trouble;
use kvraft_host::observe::{Registry, report};
use kvraft_types::NodeId;

/// Reports this node's [view of the health](OwnView).
pub fn report(
    registry: &Registry,
    node: NodeId,
    view: &OwnView,
    missed_turns: &BTreeMap<NodeId, u64>,
) {
    report! { registry;
        Gauge "kvraft_member_info" {member: node} = true,
            "Always 1; the label holds this node's ID.";
        Gauge "kvraft_writes_blocked" = view.are_writes_blocked,
            "1 if this node leads or is ready, and knows that the cluster cannot serve a put.";
        Gauge "kvraft_serving" = view.is_serving,
            "1 if this node's clients can read and write.";
        Gauge "kvraft_working" = view.is_working,
            "1 if this node is in touch with the others and can store entries.";
    }
    for (&member, &trouble) in &view.troubles {
        let missed = missed_turns.get(&member).copied().unwrap_or(0);
        report! { registry;
            Gauge "kvraft_member_health_info" {health: Trouble::label(trouble), member: member}
                = true,
                "Always 1; the label names the problem that this node sees in the member.";
            Gauge "kvraft_member_impaired" {member: member} = trouble.is_some(),
                "1 if the member has a problem that `kvctl cluster status` would name. Only a \
                 leader judges other members.";
            Counter "kvraft_missed_turns_total" {member: member} = missed,
                "Views of a Byzantine cluster that were skipped while the member was their \
                 proposer.";
        }
    }
}
