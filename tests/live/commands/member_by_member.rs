//! Conditions that stop a command that goes member by member.

use serde_json::Value;

use crate::support::{Kind, TestCluster, wait_until};

/// Makes node 1 the leader, which an order by ID would take first.
fn lead_with_node_1(cluster: &TestCluster) {
    cluster.ok("leader transfer 1 --timeout 60s");
    cluster.ok("cluster wait --timeout 60s");
}

/// Runs a defragmentation that must fail, and returns the error of each node.
fn errors_of_defrag(cluster: &TestCluster, timeout: &str) -> Vec<String> {
    let ended = cluster.run(&["defrag", "--timeout", timeout, "-o", "json"]);
    assert_eq!(ended.code, 1, "{}{}", ended.out, ended.err);
    let printed: Value = serde_json::from_str(&ended.out).unwrap();
    let endpoints = printed["endpoints"].as_array().unwrap().iter();
    endpoints.map(|it| it["error"].as_str().unwrap_or("done").to_owned()).collect()
}

#[test]
#[ignore = "slow"]
fn no_node_follows_one_that_may_still_be_at_work() {
    let cluster = TestCluster::builder(Kind::Local, 3).steady_leader().start();
    lead_with_node_1(&cluster);
    cluster.ok("put k v");
    cluster.ok("chaos disk slow 2 10s");
    let errors = errors_of_defrag(&cluster, "2s");
    assert!(errors[1].contains("outcome unknown"), "{errors:?}");
    assert_eq!([&errors[0], &errors[2]], ["not begun"; 2]);
    let refusal = cluster.fails(1, "snapshot now --timeout 500ms", "not begun");
    assert_eq!(refusal.matches("not begun, because node 2").count(), 2, "{refusal}");
}

#[test]
#[ignore = "slow"]
fn defrag_waits_for_a_silent_node_but_not_for_one_that_is_down() {
    let cluster = TestCluster::local(3);
    lead_with_node_1(&cluster);
    cluster.ok("node pause 3");
    let errors = errors_of_defrag(&cluster, "1s");
    assert!(errors[2].contains("has served no read"), "{errors:?}");
    assert_eq!(errors[..2], ["not begun"; 2]);
    cluster.ok("chaos kill 3");
    assert_eq!(errors_of_defrag(&cluster, "10m")[..2], ["done"; 2]);
}

#[test]
fn a_restart_stops_at_a_node_that_does_not_serve_and_at_ctrl_c() {
    let cluster = TestCluster::local(3);
    lead_with_node_1(&cluster);
    cluster.ok("chaos isolate 3");
    let node = |id: usize| cluster.json("cluster status")["nodes"][id - 1].clone();
    wait_until("node 3 stays ready", || node(3)["report"]["ready"] == false);
    let pids = || [1, 2].map(|id| node(id)["pid"].clone());
    let before = pids();
    cluster.fails(3, "cluster restart --timeout 200ms", "not begun: node 2, node 1");

    let old = node(3)["pid"].clone();
    let restart = cluster.spawn("cluster restart --timeout 100s");
    wait_until("node 3 does not restart", || node(3)["pid"] != old);
    let ended = restart.interrupt();
    assert!(ended.code == 130 && ended.err.contains("while restarting node 3"), "{}", ended.err);
    assert_eq!(pids(), before);
}

/// Slow syncs stand for a large database.
#[test]
#[ignore = "needs etcd"]
fn members_of_etcd_are_defragmented_one_at_a_time() {
    let cluster = TestCluster::start(Kind::Etcd, 3);
    lead_with_node_1(&cluster);
    cluster.ok("chaos disk slow 2 1s");
    let errors = errors_of_defrag(&cluster, "2s");
    assert!(errors[1].contains("outcome unknown"), "{errors:?}");
    assert_eq!([&errors[0], &errors[2]], ["not begun"; 2]);
    cluster.ok("chaos heal");
    lead_with_node_1(&cluster);
    let order = cluster.ok("defrag -o name");
    assert_eq!(Vec::from_iter(order.lines()), [2, 3, 1].map(|id| cluster.address(id, "grpc")));
}
