//! Faults that overlap each other, an operator's actions or a change of the members.

use std::fs;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster};

fn run(home: &Home, line: &str) -> String {
    home.ok(&Vec::from_iter(line.split(' ')))
}

fn faults(home: &Home) -> Vec<Value> {
    home.json("chaos status")["faults"].as_array().unwrap().clone()
}

fn node(home: &Home, id: usize) -> Value {
    home.json("status")["nodes"][id - 1].clone()
}

fn is_suspended(home: &Home, id: usize) -> bool {
    let stat = fs::read_to_string(format!("/proc/{}/stat", node(home, id)["pid"]));
    stat.is_ok_and(|stat| stat.rsplit_once(") ").unwrap().1.starts_with('T'))
}

fn guards(home: &Home) -> Vec<Value> {
    let state = fs::read_to_string(home.path().join("default/supervisor.json")).unwrap();
    serde_json::from_str::<Value>(&state).unwrap()["chaos"]["guards"].as_array().unwrap().clone()
}

#[test]
fn a_pause_outlasts_shorter_faults_of_its_node() {
    let cluster = TestCluster::local(3);
    let paused = cluster.run("chaos pause 3");
    assert_eq!((paused.code, paused.err.as_str()), (0, ""), "the node has nothing to confirm");
    for short in ["pause 3", "kill 3", "terminate 3", "crash-loop 3 --every 1h"] {
        run(&cluster, &format!("chaos {short} --for 100ms"));
        wait_until(short, || faults(&cluster).len() < 2 && guards(&cluster).is_empty());
        wait_until(short, || is_suspended(&cluster, 3));
        assert_eq!(faults(&cluster)[0]["id"], 1, "{short}");
    }
    run(&cluster, "heal 1");
    assert!(!is_suspended(&cluster, 3));
}

#[test]
fn the_slowest_of_two_shares_applies_and_the_other_follows_it() {
    let cluster = TestCluster::local(1);
    let guarded_faults = || Vec::from_iter(guards(&cluster).iter().map(|it| it["fault"].clone()));
    run(&cluster, "chaos slow-cpu 1 --to 80%");
    run(&cluster, "chaos slow-cpu 1 --to 60%");
    wait_until("two guards signal one process", || guarded_faults() == [2]);
    assert!(cluster.fails(1, "node pause 1").contains("slowed down"));
    run(&cluster, "heal 2");
    wait_until("the first fault is not enforced", || guarded_faults() == [1]);
}

#[test]
#[ignore = "slow"]
fn an_operator_takes_single_nodes_out_of_a_fault() {
    let cluster = TestCluster::local(3);
    run(&cluster, "chaos kill 2,3");
    run(&cluster, "node start 2");
    assert!(run(&cluster, "chaos status").contains("kill 3 "));
    run(&cluster, "chaos kill 2");
    assert_eq!(node(&cluster, 2)["state"], "stopped");
    run(&cluster, "heal");

    run(&cluster, "chaos pause 3");
    run(&cluster, "node pause 3");
    run(&cluster, "heal 3");
    assert!(is_suspended(&cluster, 3), "the end of a fault must not undo the operator's pause");
}

#[test]
#[ignore = "slow"]
fn a_partition_follows_the_members() {
    let cluster = TestCluster::local(3);
    let away = if cluster.leader() == 1 { 2 } else { 1 };
    let other = 3 - away;
    run(&cluster, &format!("chaos partition {away}/{other},3"));
    let refusal = cluster.fails(1, "member remove 3");
    assert!(refusal.contains("active faults would leave no majority"), "{refusal}");

    run(&cluster, "member add");
    assert!(run(&cluster, "chaos status").contains(&format!("partition {away} | {other},3,4 ")));
    assert!(faults(&cluster)[0]["links"].as_array().unwrap().contains(&json!([4, away])));
    run(&cluster, "leader transfer 4");
    run(&cluster, "put k v");
    cluster.fails(3, &["get", "k", "--node", &away.to_string(), "--timeout", "300ms"]);

    run(&cluster, &format!("member remove {away}"));
    wait_until("a partition with one side is still active", || faults(&cluster).is_empty());
}

#[test]
fn a_partition_names_the_rest() {
    let cluster = TestCluster::local(3);
    assert!(run(&cluster, "chaos partition 1 2").contains("partition 1 | 2 | the rest,"));
    assert!(run(&cluster, "chaos partition 1 2 3").contains("partition 1 | 2 | 3,"));
}

#[test]
fn heal_counts_only_the_entries_that_were_committed_during_the_fault() {
    let cluster = TestCluster::local(3);
    let committed = || {
        let healed = &cluster.json("heal")["healed"][0];
        let index = |moment: &str| healed[moment]["commit_index"].as_u64().unwrap();
        index("at_end") - index("at_begin")
    };
    run(&cluster, "chaos delay 1ms");
    run(&cluster, "put k v");
    assert!(committed() >= 1, "a put just before the end counts");

    let mut load = cluster.command("bench --clients 1 --duration 100s");
    let mut load = load.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    wait_until("the load has not begun", || {
        node(&cluster, 1)["report"]["keys"].as_u64() > Some(20)
    });
    cluster.enforce(|| drop(run(&cluster, "chaos partition 1/2/3")));
    load.kill().unwrap();
    load.wait().unwrap();
    assert!(committed() <= 1, "only the write in flight may count");
}

#[test]
fn a_protected_cluster_refuses_faults_that_disable_a_majority() {
    let home = Home::new();
    home.up_with(3, &["protected = true"]);
    run(&home, "chaos disk full 1");
    for fault in [&["chaos", "disk", "full", "2"][..], &["chaos", "crash-loop", "2"]] {
        assert!(home.run(fault).err.contains("--yes"), "{fault:?}");
    }
    assert!(home.run("node stop 2").err.contains("--yes"));
    assert_eq!(faults(&home).len(), 1);
}
