//! Members that join while others are cut off.

use crate::support::Home;
use crate::support::node_limit;
use crate::support::wait::wait_until;

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Leaves node 1 and a member that it has never heard of as the only majority.
fn assert_a_stale_node_serves_with_a_new_one(options: &str) {
    node_limit::reserve(4);
    let home = Home::new();
    let ok = |line: &str| home.ok(line);
    let succeeds = |line: &str| home.run(line).code == 0;
    ok(&format!("cluster up -n 3 {options}"));
    wait_until("node 2 does not lead", || home.leader() == 2 || succeeds("leader transfer 2"));
    ok("chaos isolate 1");
    // etcd refuses to add a member for a few seconds after its start.
    ok("member add --learner --timeout 60s");
    ok("member promote 4 --timeout 60s");
    ok("member remove 3 --timeout 60s");
    ok("put key value");
    ok("node stop 2");
    ok("chaos heal");
    wait_until("node 1 does not serve", || home.run("get key --node 1").out == "value\n");
    wait_until("node 1 does not relay", || succeeds("put key other --node 1"));
}

#[test]
fn a_stale_node_answers_a_new_member_over_unix_sockets() {
    assert_a_stale_node_serves_with_a_new_one("");
}

#[test]
#[ignore = "slow"]
fn a_stale_node_answers_a_new_member_over_tcp_with_tls() {
    assert_a_stale_node_serves_with_a_new_one("--transport tcp --tls");
}
