//! Commands that go member by member: their order, and where they stop.

use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::support::kvctl_home::{Home, decode_output};
use crate::support::wait::wait_until;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Makes node 1 the leader, which an order by ID would take first.
fn lead_with_node_1(home: &Home) {
    home.ok(&words("leader transfer 1 --timeout 60s"));
    home.ok(&words("cluster wait --timeout 60s"));
}

/// Returns the node of each event of one kind, the oldest first.
fn nodes_with_event(home: &Home, kind: &str) -> Vec<u64> {
    let events = home.json(&words("cluster events -n 500"));
    let events = events["events"].as_array().unwrap().iter();
    events.filter(|it| it["kind"] == kind).map(|it| it["node"].as_u64().unwrap()).collect()
}

/// Runs a defragmentation that must fail, and returns the error of each node.
fn errors_of_defrag(home: &Home, timeout: &str) -> Vec<String> {
    let ended = home.run(&["defrag", "--timeout", timeout, "-o", "json"]);
    assert_eq!(ended.code, 1, "{}{}", ended.out, ended.err);
    let printed: Value = serde_json::from_str(&ended.out).unwrap();
    let endpoints = printed["endpoints"].as_array().unwrap().iter();
    endpoints.map(|it| it["error"].as_str().unwrap_or("done").to_owned()).collect()
}

fn assert_defrag_takes_the_leader_last(home: &Home) {
    let status = home.json(&words("cluster status"));
    let address = |node: usize| status["nodes"][node - 1]["grpc"].as_str().unwrap();
    let order = home.ok(&words("defrag -o name"));
    assert_eq!(Vec::from_iter(order.lines()), [2, 3, 1].map(address));
}

#[test]
fn the_leader_comes_last() {
    let home = Home::with(3);
    lead_with_node_1(&home);
    home.ok(&words("snapshot now"));
    assert_eq!(nodes_with_event(&home, "snapshot-taken"), [2, 3, 1]);
    assert_defrag_takes_the_leader_last(&home);
    assert_eq!(home.ok(&words("node restart all -o name")), "2\n3\n1\n");
}

#[test]
fn no_node_follows_one_that_may_still_be_at_work() {
    let home = Home::with_steady_leader(3);
    lead_with_node_1(&home);
    home.ok(&words("put k v"));
    home.ok(&words("chaos disk slow 2 10s"));
    let errors = errors_of_defrag(&home, "2s");
    assert!(errors[1].contains("outcome unknown"), "{errors:?}");
    assert_eq!([&errors[0], &errors[2]], ["not begun"; 2]);
    let refusal = home.fails(1, &words("snapshot now --timeout 500ms"));
    assert_eq!(refusal.matches("not begun, because node 2").count(), 2, "{refusal}");
}

#[test]
fn defrag_waits_for_a_silent_node_but_not_for_one_that_is_down() {
    let home = Home::with(3);
    lead_with_node_1(&home);
    home.ok(&words("node pause 3"));
    let errors = errors_of_defrag(&home, "1s");
    assert!(errors[2].contains("has served no read"), "{errors:?}");
    assert_eq!(errors[..2], ["not begun"; 2]);
    home.ok(&words("chaos kill 3"));
    assert_eq!(errors_of_defrag(&home, "10m")[..2], ["done"; 2]);
}

#[test]
fn a_restart_stops_at_a_node_that_does_not_serve_and_at_ctrl_c() {
    let home = Home::with(3);
    lead_with_node_1(&home);
    home.ok(&words("chaos isolate 3"));
    let node = |id: usize| home.json(&words("cluster status"))["nodes"][id - 1].clone();
    wait_until("node 3 stays ready", || node(3)["report"]["ready"] == false);
    let pids = || [1, 2].map(|id| node(id)["pid"].clone());
    let before = pids();
    let refusal = home.fails(3, &words("cluster restart --timeout 200ms"));
    assert!(refusal.contains("not begun: node 2, node 1"), "{refusal}");

    let old = node(3)["pid"].clone();
    let mut command = home.command(&words("cluster restart --timeout 100s"));
    let restart = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    wait_until("node 3 does not restart", || node(3)["pid"] != old);
    kill(Pid::from_raw(restart.id() as i32), Signal::SIGINT).unwrap();
    let ended = decode_output(restart.wait_with_output().unwrap());
    assert!(ended.code == 130 && ended.err.contains("while restarting node 3"), "{}", ended.err);
    assert_eq!(pids(), before);
}

#[test]
fn a_restart_keeps_the_quorum_of_a_protected_cluster() {
    let home = Home::new();
    home.up_with(1, &["protected = true"]);
    for line in ["cluster restart", "cluster tls allow"] {
        let refused = home.run(&words(line));
        assert!(refused.code == 1 && refused.err.contains("--yes"), "{line}: {}", refused.err);
        home.ok(&words(&format!("{line} --yes")));
    }
}

/// Slow syncs stand for a large database.
#[test]
#[ignore = "needs etcd"]
fn members_of_etcd_are_defragmented_one_at_a_time() {
    let home = Home::etcd(3);
    lead_with_node_1(&home);
    home.ok(&words("chaos disk slow 2 1s"));
    let errors = errors_of_defrag(&home, "2s");
    assert!(errors[1].contains("outcome unknown"), "{errors:?}");
    assert_eq!([&errors[0], &errors[2]], ["not begun"; 2]);
    home.ok(&words("chaos heal"));
    lead_with_node_1(&home);
    assert_defrag_takes_the_leader_last(&home);
}
