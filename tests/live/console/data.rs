//! Writes and reads through one node, at the console's routes.

use serde_json::{Value, json};

use crate::console::http::Console;
use crate::support::wait::wait_until;
use crate::support::{Kind, TestCluster};

fn call(console: &Console, path: &str, body: &Value) -> Value {
    let (status, answer) = console.post(path, body);
    assert_eq!(status, 200, "{answer}");
    answer
}

fn put(console: &Console, node: u64, value: &str) -> Value {
    call(console, "/put", &json!({ "node": node, "key": "k", "value": value }))
}

fn get(console: &Console, node: u64, stale: bool) -> Value {
    call(console, "/get", &json!({ "node": node, "key": "k", "stale": stale }))
}

/// Cuts node 1 off a cluster of three, and checks both sides.
fn check_both_sides(cluster: &TestCluster, console: &Console) {
    wait_until("node 1 does not write", || put(console, 1, "old")["outcome"] == "written");
    wait_until("node 1 lacks the value", || get(console, 1, true)["value"]["text"] == "old");
    cluster.enforce(|| drop(cluster.ok("chaos partition 1|2,3")));
    wait_until("the majority does not write", || put(console, 2, "new")["outcome"] == "written");
    wait_until("the minority does not refuse", || {
        let answer = put(console, 1, "lost");
        assert_ne!(answer["outcome"], "written");
        answer["outcome"] == "refused"
    });
    assert_eq!(get(console, 1, false)["outcome"], "refused");
    assert_eq!(get(console, 1, true)["value"]["text"], "old");
    assert_eq!(cluster.ok("get k --node 3"), "new\n");
}

crate::on_kinds!(a_request_goes_only_to_the_chosen_node: local, etcd = "needs etcd");
fn a_request_goes_only_to_the_chosen_node(kind: Kind) {
    let cluster = TestCluster::start(kind, 3);
    check_both_sides(&cluster, &Console::of(&cluster));
}

#[test]
fn a_request_goes_only_to_the_chosen_one_of_the_endpoints() {
    let cluster = TestCluster::local(3);
    let endpoints = cluster.endpoints().join(",");
    let remote = cluster.spawn(&format!("console -o name --endpoints {endpoints}"));
    check_both_sides(&cluster, &Console::at(&remote.line()));
    // Unlike a kill, this lets the command remove its temporary directory.
    remote.interrupt();
}

#[test]
fn a_write_in_a_log_without_a_majority_has_an_unknown_outcome() {
    let cluster = TestCluster::builder(Kind::Local, 3).steady_leader().start();
    let console = Console::of(&cluster);
    // Acknowledgements still arrive, so the leader stays, but no follower stores the entry in time.
    let leader = cluster.leader();
    cluster.enforce(|| drop(cluster.ok("chaos disk slow followers 20s")));
    let answer = put(&console, leader, "late");
    assert_eq!(answer["outcome"], "unknown", "{answer}");
    // The nodes would otherwise wait for their disks when they stop.
    cluster.ok("chaos heal");
}

#[test]
fn a_node_that_cannot_get_the_request_refuses_it() {
    let cluster = TestCluster::local(3);
    let console = Console::of(&cluster);
    cluster.ok("node stop 1");
    cluster.ok("node pause 2");
    let reasons = [(1, "node 1 is not running"), (2, "cannot reach node 2"), (9, "no node 9")];
    for (node, reason) in reasons {
        let answer = put(&console, node, "v");
        assert_eq!(answer["outcome"], "refused", "{answer}");
        assert!(answer["reason"].as_str().unwrap().contains(reason), "{answer}");
    }
}

#[test]
fn requests_and_shown_values_have_limits() {
    let cluster = TestCluster::local(1);
    let console = Console::of(&cluster);
    assert_eq!(get(&console, 1, false)["value"], Value::Null);
    let large = json!({ "node": 1, "key": "k", "value": "x".repeat(16 << 10) });
    assert_eq!(console.post("/put", &large).0, 400);
    let no_key = call(&console, "/put", &json!({ "node": 1, "key": "", "value": "v" }));
    assert_eq!(no_key["outcome"], "refused", "{no_key}");
    assert_eq!(cluster.run_with("put k -", &vec![0xff; 1 << 20]).code, 0);
    let shown = json!({ "text": "ff".repeat(1024), "is_hex": true, "is_cut": true,
                        "bytes": 1 << 20 });
    assert_eq!(get(&console, 1, false)["value"], shown);
}

#[test]
fn a_user_has_only_its_rights_and_keeps_its_login_in_the_minority() {
    let cluster = TestCluster::local(3);
    cluster.ok("put k secret");
    let cluster = cluster.with_users();
    let console = Console::of(&cluster);
    for answer in [put(&console, 1, "v"), get(&console, 1, false), get(&console, 1, true)] {
        assert_eq!(answer["needs_login"], true, "{answer}");
    }
    let write = |key: &str, password: &str| {
        let login = json!({ "user": "alice", "password": password });
        call(&console, "/put", &json!({ "node": 1, "key": key, "value": "v", "login": login }))
    };
    assert_eq!(write("app/k", "wrong")["needs_login"], true);
    assert_eq!(write("k", "alice-password")["reason"], "permission denied");
    let written = write("app/k", "alice-password");
    assert_eq!(written["outcome"], "written", "{written}");

    let login = json!({ "user": "alice", "password": "alice-password", "token": written["token"] });
    let stale = json!({ "node": 1, "key": "app/k", "stale": true, "login": login });
    // A follower may pass the leader's answer on before it has applied the write itself.
    wait_until("node 1 lacks the value", || call(&console, "/get", &stale)["value"]["text"] == "v");
    cluster.ok("chaos isolate 1");
    assert_eq!(call(&console, "/get", &stale)["value"]["text"], "v");
}

#[test]
fn a_byzantine_node_serves_requests_only_with_a_quorum() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    let console = Console::of(&cluster);
    wait_until("node 1 does not write", || put(&console, 1, "old")["outcome"] == "written");
    wait_until("node 2 does not read", || get(&console, 2, false)["value"]["text"] == "old");
    cluster.ok("chaos isolate 1");
    // A liar could keep the signed write, so no refusal is final.
    assert_eq!(put(&console, 1, "new")["outcome"], "unknown");
}
