//! A command that needs no particular node goes to a member that counts.

use crate::support::{Kind, TestCluster, wait_until};

/// Takes node 1, the first endpoint, out of the quorum. Each write gets only one attempt.
fn commands_avoid_the_first_node(kind: Kind) {
    let cluster = TestCluster::start(kind, 3);
    let endpoints = [1, 2, 3].map(|node| cluster.endpoint(node)).join(",");
    let without_supervisor = cluster.with_options(&format!("--endpoints {endpoints}"));
    for fault in ["isolate 1", "pause 1"] {
        for caller in [cluster.with_options(""), without_supervisor.clone()] {
            // Node 1 goes on naming a leader for a while.
            wait_until("node 2 does not lead", || cluster.run("leader transfer 2").code == 0);
            cluster.ok(&format!("chaos {fault} --for 10m"));
            for command in ["lease grant 100s", "lease list", "alarm list", "user list"] {
                caller.ok(&format!("{command} --timeout 20s"));
            }
            cluster.ok("chaos heal");
            cluster.ok("cluster wait --ready");
        }
    }
}

#[test]
fn commands_avoid_a_node_that_is_cut_off_or_paused() {
    commands_avoid_the_first_node(Kind::Local);
}

#[test]
#[ignore = "needs etcd"]
fn commands_avoid_an_etcd_member_that_is_cut_off_or_paused() {
    commands_avoid_the_first_node(Kind::Etcd);
}
