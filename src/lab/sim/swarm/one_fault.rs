//! Draws one fault of a category, with its target.

use super::FaultCategory;
use crate::fault_combinations::{loss, ms};
use crate::schedule::{OperatorRequest, SimFault, Target};
use kvraft_chaos::link::{Distribution, Policy};
use kvraft_types::{NodeId, Random};

fn target(random: &mut Random, nodes: u64) -> Target {
    match random.below(10) {
        0..4 => Target::Leader,
        4..6 => Target::Follower(random.below(nodes)),
        _ => Target::Node(NodeId(1 + random.below(nodes))),
    }
}

pub(super) fn draw_fault(random: &mut Random, kind: FaultCategory, nodes: u64) -> SimFault {
    let target = target(random, nodes);
    match kind {
        FaultCategory::Crash => SimFault::Crash { target, loss: loss(random) },
        FaultCategory::PowerCut => SimFault::PowerCut { loss: loss(random) },
        FaultCategory::Pause => SimFault::Pause { target },
        FaultCategory::Partition => match random.below(4) {
            0 => SimFault::Isolate { target: Target::Leader },
            1 => SimFault::Isolate { target },
            2 if nodes > 2 => SimFault::Ring,
            _ => {
                let mut group: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
                group.retain(|_| random.chance(0.5));
                SimFault::Split { group }
            }
        },
        FaultCategory::OneWay => match random.below(4) {
            0 => SimFault::Deafen { target },
            1 => SimFault::Mute { target },
            _ => {
                let to = Target::Node(NodeId(1 + random.below(nodes)));
                SimFault::Cut { from: target, to, both: random.chance(0.3) }
            }
        },
        FaultCategory::Noise => {
            let policy = noise(random);
            if random.chance(0.5) {
                SimFault::Noise { policy }
            } else {
                SimFault::NoiseAround { target, policy }
            }
        }
        FaultCategory::Disk => {
            let slow = ms([10, 50, 300][random.below(3) as usize]);
            SimFault::SlowDisk { target, latency: slow / 4..slow }
        }
        FaultCategory::FullDisk => SimFault::FullDisk { target },
        FaultCategory::FailedSync => SimFault::FailedSync { target },
        FaultCategory::Clock if random.chance(0.7) => {
            let rate = [0.5, 0.9, 1.1, 2.0, 4.0][random.below(5) as usize];
            SimFault::Drift { target, rate }
        }
        FaultCategory::Clock => SimFault::Jump { target, by: random.duration(ms(20)..ms(5_000)) },
        FaultCategory::Campaign => SimFault::Campaign { target },
        FaultCategory::Upgrade => SimFault::Upgrade { target },
        FaultCategory::Rot => {
            SimFault::CorruptLog { target, position: random.below(1000) as f64 / 1000.0 }
        }
        FaultCategory::Wipe => SimFault::Wipe { target },
        FaultCategory::Membership => SimFault::Operator(membership(random, target)),
        FaultCategory::Transfer => {
            let to = random.chance(0.7).then_some(Target::Follower(random.below(nodes)));
            SimFault::Operator(OperatorRequest::Transfer { to })
        }
        FaultCategory::Snapshot => SimFault::Operator(OperatorRequest::Snapshot { target }),
    }
}

fn membership(random: &mut Random, target: Target) -> OperatorRequest {
    match random.below(10) {
        0..3 => OperatorRequest::AddLearner,
        3..6 => OperatorRequest::Promote { nth: random.below(4) },
        6 => OperatorRequest::Demote { target },
        7 => OperatorRequest::Replace { target },
        _ => OperatorRequest::Remove { target },
    }
}

fn noise(random: &mut Random) -> Policy {
    let mut policy = Policy::default();
    let share = [0.01, 0.1, 0.4][random.below(3) as usize];
    if random.chance(0.5) {
        policy.loss = share;
    }
    if random.chance(0.5) {
        policy.duplicate = share;
    }
    if random.chance(0.5) {
        policy.reorder = share;
        policy.reorder_hold = ms([1, 10, 100, 1_000][random.below(4) as usize]);
    }
    if random.chance(0.4) {
        policy.delay = ms([5, 30, 120][random.below(3) as usize]);
        policy.jitter = policy.delay / 2;
        policy.distribution = Distribution::LongTail;
    }
    policy
}
