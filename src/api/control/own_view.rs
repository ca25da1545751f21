//! Health as far as one node can see it, for its metrics.
//!
//! A standalone cluster has no supervisor that could publish the [judgement](kvraft_health), and a
//! dashboard must not call such a cluster ready while its disks hang. So each node judges what it
//! knows, and assumes the best of everything else. A query then combines these views: a problem
//! that any node reports is real.
//!
//! A node measures only one direction of its links, and assumes that the other is as slow.

use std::collections::{BTreeMap, BTreeSet};

use crate::{NodeStatus, Role};
use kvraft_core_api::FaultModel;
use kvraft_health::{ClusterObservation, Condition, Health, MemberObservation, Trouble};
use kvraft_types::NodeId;

/// Problems that one node can see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnView {
    /// Each member, with its problem. Only a leader judges other members.
    pub troubles: BTreeMap<NodeId, Option<Trouble>>,
    /// True if no put can succeed on any node. A node that is out of touch cannot know that.
    pub are_writes_blocked: bool,
    /// True if the node's clients can read and write.
    pub is_serving: bool,
    /// True if a quorum can count on the node.
    pub is_working: bool,
}

impl OwnView {
    pub fn of(model: FaultModel, status: &NodeStatus, condition: &Condition) -> OwnView {
        let listed = status.configuration().members().into_iter();
        let members: BTreeSet<NodeId> = listed.chain([status.node]).collect();
        let report = kvraft_health::judge(&ClusterObservation {
            model,
            leader: status.leader,
            configuration: status.configuration(),
            joining: Vec::new(),
            members: members.iter().map(|node| observation(*node, status, condition)).collect(),
            has_served_read: false,
        });
        let leads = status.role == Role::Leader && model.capabilities().stable_leader;
        let lacks_leader = model.capabilities().stable_leader && status.leader.is_none();
        let judged = |node: NodeId| {
            let is_known = leads || node == status.node;
            (node, if is_known { report.trouble_of(node, lacks_leader) } else { None })
        };
        let is_in_touch = leads || condition.not_ready.is_none();
        let are_writes_blocked = is_in_touch && report.health == Health::NotReady;
        let has_own_failure =
            condition.not_ready.is_some() || condition.failure.is_some() || status.disk_full;
        OwnView {
            troubles: members.iter().copied().map(judged).collect(),
            are_writes_blocked,
            is_serving: !are_writes_blocked && !has_own_failure,
            is_working: condition.not_ready.is_none() && report.absence_of(status.node).is_none(),
        }
    }
}

/// Returns what the node with this `status` and `condition` knows about `member`.
fn observation(member: NodeId, status: &NodeStatus, condition: &Condition) -> MemberObservation {
    if member == status.node {
        let own = MemberObservation::answering(member, condition.clone());
        return MemberObservation { is_disk_full: status.disk_full, ..own };
    }
    let latency = condition.link_latency_millis.get(&member);
    let assumed = Condition {
        alarms: condition.alarms.clone(),
        election_timeout: condition.election_timeout,
        link_latency_millis: latency.map(|millis| (status.node, *millis)).into_iter().collect(),
        ..Condition::default()
    };
    MemberObservation::answering(member, assumed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_health::{Alarm, Stall};

    /// Returns the members that `node` finds impaired, and whether it sees writes blocked. Node 1
    /// leads nodes 2 and 3.
    fn view_of(
        node: u64,
        change: impl FnOnce(&mut NodeStatus, &mut Condition),
    ) -> (Vec<u64>, bool) {
        let mut status = NodeStatus {
            node: NodeId(node),
            role: if node == 1 { Role::Leader } else { Role::Follower },
            leader: Some(NodeId(1)),
            voters: [1, 2, 3].map(NodeId).into(),
            learners: Vec::new(),
            outgoing: Vec::new(),
            disk_full: false,
            ..crate::tests::report()
        };
        let mut condition = Condition::default();
        change(&mut status, &mut condition);
        let view = OwnView::of(FaultModel::Crash, &status, &condition);
        let impaired = view.troubles.iter().filter(|(_, trouble)| trouble.is_some());
        (impaired.map(|(member, _)| member.0).collect(), view.are_writes_blocked)
    }

    #[test]
    fn a_full_disk_blocks_writes_only_on_the_leader() {
        assert_eq!(view_of(1, |_, _| ()), (vec![], false));
        assert_eq!(view_of(1, |status, _| status.disk_full = true), (vec![1], true));
        assert_eq!(view_of(2, |status, _| status.disk_full = true), (vec![2], false));
    }

    #[test]
    fn the_leader_judges_its_followers() {
        let stalled =
            |nodes: &[u64]| nodes.iter().map(|it| (NodeId(*it), Stall::Replication)).collect();
        assert_eq!(view_of(1, |_, it| it.stalled = stalled(&[3])), (vec![3], false));
        assert_eq!(view_of(1, |_, it| it.stalled = stalled(&[2, 3])), (vec![2, 3], true));
    }

    #[test]
    fn a_slow_link_impairs_the_follower_whichever_end_sees_it() {
        let slow_to = |node| BTreeMap::from([(NodeId(node), 500)]);
        assert_eq!(view_of(1, |_, it| it.link_latency_millis = slow_to(2)), (vec![2], false));
        assert_eq!(view_of(2, |_, it| it.link_latency_millis = slow_to(1)), (vec![2], false));
        assert_eq!(view_of(2, |_, it| it.link_latency_millis = slow_to(3)), (vec![], false));
    }

    #[test]
    fn a_node_that_is_out_of_touch_may_remember_a_disarmed_alarm() {
        assert_eq!(view_of(2, |_, it| it.alarms = [Alarm::NoSpace].into()), (vec![], true));
        let out_of_touch = view_of(2, |status, condition| {
            status.leader = None;
            condition.not_ready = Some("no leader is known".to_owned());
            condition.alarms = [Alarm::NoSpace].into();
        });
        assert_eq!(out_of_touch, (vec![2], false));
    }
}
