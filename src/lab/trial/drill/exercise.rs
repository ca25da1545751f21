//! Faults for drills, and their remedies.

use std::time::Duration;

use kvraft_chaos::catalog::Corruption;
use kvraft_chaos::link::Policy;
use kvraft_chaos::{FaultSpec, LinkSelector, Links, NodeFault, NodeSelector};
use kvraft_config::DiskFaultPolicy;

/// Remedy for a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Start or resume the affected nodes.
    Node,
    /// Repair something outside of the cluster's control: the network, a disk or a clock. In a
    /// drill, `chaos heal` stands for that repair.
    Heal,
}

/// Fault for a drill.
#[derive(Debug)]
pub struct Exercise {
    pub name: &'static str,
    /// Description of the fault, shown after the drill.
    pub what: &'static str,
    pub remedy: Remedy,
    /// Advice on the repair, shown after the drill.
    pub lesson: &'static str,
    /// Returns the fault to inject. The argument is a follower, for faults that affect one.
    pub spec: fn(NodeSelector) -> FaultSpec,
}

fn node_fault(who: NodeSelector, fault: NodeFault) -> FaultSpec {
    FaultSpec::Node { nodes: vec![who], fault }
}

fn leader_link_fault(policy: Policy) -> FaultSpec {
    let from = NodeSelector::Leader;
    let to = NodeSelector::All;
    FaultSpec::Link { links: Links::These(vec![LinkSelector { from, to, both: true }]), policy }
}

/// All exercises.
pub const EXERCISES: &[Exercise] = &[
    Exercise {
        name: "dead-follower",
        what: "a follower was killed and did not come back",
        remedy: Remedy::Node,
        lesson: "kvctl node start N: nobody notices a dead follower until the next one dies",
        spec: |follower| node_fault(follower, NodeFault::Kill),
    },
    Exercise {
        name: "dead-leader",
        what: "the leader was killed and did not come back",
        remedy: Remedy::Node,
        lesson: "kvctl node start N: the other nodes elected a leader within a second, but now \
                 tolerate one failure fewer",
        spec: |_| node_fault(NodeSelector::Leader, NodeFault::Kill),
    },
    Exercise {
        name: "frozen-leader",
        what: "the leader's process was paused, with its sockets open",
        remedy: Remedy::Node,
        lesson: "kvctl node resume N: a process can be alive without doing any work",
        spec: |_| node_fault(NodeSelector::Leader, NodeFault::Pause),
    },
    Exercise {
        name: "lost-majority",
        what: "a majority was killed and did not come back",
        remedy: Remedy::Node,
        lesson: "kvctl node start N, until a majority runs: as long as the disks are intact, this \
                 is an outage without data loss. kvctl cluster recover would have lost writes",
        spec: |_| node_fault(NodeSelector::Majority, NodeFault::Kill),
    },
    Exercise {
        name: "rotten-log",
        what: "a follower died, and a bit of its log flipped while it was down",
        remedy: Remedy::Node,
        lesson: "kvctl node start N: the node fetches the lost data from its peers before it \
                 rejoins",
        spec: |follower| node_fault(follower, NodeFault::Corrupt(Corruption::default())),
    },
    Exercise {
        name: "cut-off-leader",
        what: "the network cut the leader off",
        remedy: Remedy::Heal,
        lesson: "repair the network (here: kvctl chaos heal); the majority kept working",
        spec: |_| FaultSpec::Isolate { nodes: vec![NodeSelector::Leader] },
    },
    Exercise {
        name: "deaf-leader",
        what: "the followers' messages did not reach the leader",
        remedy: Remedy::Heal,
        lesson: "repair the network (here: kvctl chaos heal); a one-way link is useless",
        spec: |_| FaultSpec::OneWay {
            from: vec![NodeSelector::Followers],
            to: vec![NodeSelector::Leader],
        },
    },
    Exercise {
        name: "slow-network",
        what: "messages to and from the leader took a fifth of a second longer",
        remedy: Remedy::Heal,
        lesson: "repair the network (here: kvctl chaos heal); its delay slows every write",
        spec: |_| {
            leader_link_fault(Policy { delay: Duration::from_millis(100), ..Policy::default() })
        },
    },
    Exercise {
        name: "lossy-network",
        what: "every third message to and from the leader was lost",
        remedy: Remedy::Heal,
        lesson: "repair the network (here: kvctl chaos heal)",
        spec: |_| leader_link_fault(Policy { loss: 0.33, ..Policy::default() }),
    },
    Exercise {
        name: "full-disk",
        what: "the leader's disk was full",
        remedy: Remedy::Heal,
        lesson: "free disk space (here: kvctl chaos heal)",
        spec: |_| {
            node_fault(
                NodeSelector::Leader,
                NodeFault::Disk(DiskFaultPolicy { full: true, ..DiskFaultPolicy::default() }),
            )
        },
    },
    Exercise {
        name: "slow-disks",
        what: "every disk took a tenth of a second longer for each operation",
        remedy: Remedy::Heal,
        lesson: "repair the disks (here: kvctl chaos heal)",
        spec: |_| {
            node_fault(
                NodeSelector::All,
                NodeFault::Disk(DiskFaultPolicy {
                    delay_millis: 100,
                    ..DiskFaultPolicy::default()
                }),
            )
        },
    },
];

/// Returns the exercise with this name.
pub fn exercise(name: &str) -> Option<&'static Exercise> {
    EXERCISES.iter().find(|it| it.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::Injection;
    use kvraft_chaos::{ClusterView, FaultId};
    use kvraft_core_api::FaultModel;
    use kvraft_types::NodeId;

    #[test]
    fn every_exercise_can_be_injected_and_is_hidden() {
        let all: std::collections::BTreeSet<_> = (1..=5).map(NodeId).collect();
        let view = ClusterView {
            voters: all.clone(),
            all,
            leader: Some(NodeId(2)),
            ..ClusterView::default()
        };
        for it in EXERCISES {
            assert_eq!(exercise(it.name).map(|found| found.what), Some(it.what));
            let spec = (it.spec)(NodeSelector::Node(NodeId(4)));
            let by = "a drill".to_owned();
            let mut injection = Injection::new(spec, by);
            injection.blind = true;
            let fault = injection.start(FaultId(1), &view, FaultModel::Crash, 0).unwrap();
            let shown = fault.shown();
            assert_eq!(shown.to_string(), "something");
            assert!(shown.links.is_empty() && shown.nodes.is_empty() && shown.policy.is_empty());
            let mends_nodes = it.remedy == Remedy::Node;
            assert_eq!(mends_nodes, !fault.taken_away().is_empty(), "{}", it.name);
        }
    }
}
