//! Removals that end the link over which their answer travels.

use crate::etcd_members::client::{clients, leader_index};
use crate::support::{Kind, TestCluster, wait_until};

/// Removes one member through another. Both are given by their distance from the leader.
fn check_removal(nodes: usize, removed: usize, through: usize) {
    let cluster = TestCluster::builder(Kind::Local, nodes as u32).steady_leader().start();
    let clients = clients(&cluster);
    wait_until("the member is removed", || {
        let leader = leader_index(&clients);
        let id = ((leader + removed) % nodes + 1) as u64;
        match clients[(leader + through) % nodes].remove(id) {
            Ok(done) => {
                let left: Vec<u64> = done.members.iter().map(|member| member.id).collect();
                assert!(left.len() == nodes - 1 && !left.contains(&id), "{left:?}");
                true
            }
            // The leader has not been connected to the others for five seconds yet.
            Err(error) => {
                assert_eq!(error.message(), "etcdserver: unhealthy cluster");
                false
            }
        }
    });
}

#[test]
#[ignore = "slow"]
fn the_leader_is_removed_through_a_follower() {
    check_removal(3, 0, 1);
}

#[test]
#[ignore = "slow"]
fn the_leader_of_two_is_removed_through_the_other() {
    check_removal(2, 0, 1);
}

#[test]
fn the_leader_is_removed_through_itself() {
    check_removal(3, 0, 0);
}

#[test]
fn a_follower_is_removed_through_itself() {
    check_removal(3, 1, 1);
}
