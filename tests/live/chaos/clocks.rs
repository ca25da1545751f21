//! Clock faults and their effect on elections.

use kvraft::testing::Cluster;
use kvraft_chaos::{ClockFault, NodeFault, NodeSelector};
use kvraft_types::Term;

use super::support::{assert_fully_healed, node_fault};
use crate::support::library_cluster::start_cluster;
use crate::support::wait::wait_until;

fn term(cluster: &Cluster) -> Term {
    cluster.status().unwrap().term
}

fn clock(who: NodeSelector, fault: ClockFault) -> kvraft_chaos::FaultSpec {
    node_fault(who, NodeFault::Clock(fault))
}

/// Checks that a leader with this clock fault is replaced, and that the cluster recovers.
fn assert_leader_is_replaced(cluster: &Cluster, fault: ClockFault) {
    let (leader, before) = (cluster.leader().unwrap(), term(cluster));
    cluster.inject(clock(NodeSelector::Node(leader), fault)).unwrap();
    wait_until("another one leads", || {
        let status = cluster.status().unwrap();
        status.term > before && status.leader.is_some_and(|new| new != leader)
    });
    let receipt = cluster.heal(&[]).unwrap();
    assert!(receipt.healed[0].at_end.term > receipt.healed[0].at_begin.term, "{receipt:?}");
    assert_fully_healed(cluster);
}

#[test]
fn a_leader_with_a_slow_clock_is_replaced() {
    let cluster = start_cluster(5);
    // The leader sends no heartbeats, because their interval does not elapse on its clock.
    assert_leader_is_replaced(&cluster, ClockFault::Stop);
    assert_leader_is_replaced(&cluster, ClockFault::Drift { rate: 0.02 });
    assert_leader_is_replaced(&cluster, ClockFault::Jump { millis: -5_000 });
    cluster.down().unwrap();
}

#[test]
fn forward_clock_jumps_cause_an_election() {
    let cluster = start_cluster(5);
    let before = term(&cluster);
    // A single jump may come just after all followers have answered; a strobe cannot miss.
    let strobe = ClockFault::Strobe { millis: 5_000, every_millis: 60 };
    cluster.inject(clock(NodeSelector::All, strobe)).unwrap();
    wait_until("a node starts an election", || term(&cluster) > before);
    cluster.heal(&[]).unwrap();
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn a_clock_jump_is_not_repeated_after_a_restart() {
    let cluster = start_cluster(5);
    let jumps = |cluster: &Cluster| {
        cluster.inject(clock(NodeSelector::All, ClockFault::Jump { millis: 60_000 })).unwrap().fault
    };
    // After the jump, each follower believes that its leader has been silent for a minute.
    let before = term(&cluster);
    wait_until("a node starts an election", || {
        jumps(&cluster);
        term(&cluster) > before
    });
    // The fault expires by itself.
    wait_until("no fault is left", || cluster.faults().unwrap().is_empty());
    let follower = cluster.nodes().into_iter().find(|id| *id != cluster.leader().unwrap()).unwrap();
    let fault = jumps(&cluster);
    assert!(fault.until_millis.is_some());
    cluster.restart(follower).unwrap();
    cluster.heal(&[]).unwrap();
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}
