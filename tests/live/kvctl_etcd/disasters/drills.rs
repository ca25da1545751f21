//! The drills for etcd, repaired with the text of `ops/runbooks/etcd-disasters.md`.
//!
//! Each block of commands runs once. Only the number of the node in its first line changes.

use std::fs;

use regex::Regex;
use serde_json::Value;

use crate::support::{Background, Kind, TestCluster, runbook, wait_for, wait_until};

const PAGE: &str = "etcd-disasters";
const SMALL_QUOTA: &str = "--quota-backend-bytes=4000000";

fn three_members(flag: &str) -> TestCluster {
    TestCluster::builder(Kind::Etcd, 3).etcd_flags(flag).start()
}

/// Returns a block of the runbook.
fn block(heading: &str, index: usize) -> String {
    runbook::blocks(PAGE, heading).remove(index)
}

/// Returns a block of the runbook that begins by choosing a node.
fn block_for(node: u64, heading: &str, index: usize) -> String {
    let block = block(heading, index);
    let choice = Regex::new(r"^ +n=\d+").unwrap();
    assert!(choice.is_match(&block), "{block}");
    choice.replace(&block, format!("n={node}")).into_owned()
}

/// Follows the first section of the runbook and then the `repair`. Checks the result with a put,
/// and with the drill's score.
fn repair(cluster: &TestCluster, drill: Background, repair: &[String]) {
    let diagnosis = runbook::blocks(PAGE, "Find the cause");
    runbook::follow(cluster, &[&diagnosis, repair].concat().concat());
    cluster.ok("put repaired yes --timeout 60s");
    let ended = drill.wait_for_exit();
    let score: Value = serde_json::from_str(&ended.out).expect(&ended.err);
    let explain = || cluster.run(&["check", score["history"].as_str().unwrap()]).out;
    assert_eq!(ended.code, 0, "{ended:?}\n{}", explain());
    assert!(!ended.err.contains("warning"), "{}", ended.err);
    assert!(score["mended_seconds"].is_number() && score["verdict"] == "valid", "{score}");
}

fn start(cluster: &TestCluster, exercise: &str) -> Background {
    cluster.spawn(&format!("chaos drill --yes --within 500ms -o json --exercise {exercise}"))
}

fn wait_for_alarm(cluster: &TestCluster) {
    wait_until("no alarm", || cluster.run("alarm list").out.contains("nospace"));
}

/// Waits until `count` nodes have lost their data. Returns them, and a survivor.
fn wait_for_loss(cluster: &TestCluster, count: usize) -> (Vec<u64>, u64) {
    wait_for(|| {
        let status = cluster.json("cluster status");
        let nodes = status["nodes"].as_array().unwrap();
        let all = nodes.iter().map(|node| node["node"].as_u64().unwrap());
        let is_lost = |node: &u64| !cluster.node_directory(*node).join("etcd").exists();
        let (lost, kept): (Vec<_>, Vec<_>) = all.partition(is_lost);
        if lost.len() == count { Ok((lost, kept[0])) } else { Err("no disk is lost") }
    })
}

#[test]
#[ignore = "needs etcd"]
fn a_full_quota_is_repaired_only_by_all_three_steps() {
    let cluster = three_members(SMALL_QUOTA);
    let mut drill = start(&cluster, "full-quota");
    wait_for_alarm(&cluster);
    cluster.ok("alarm disarm --timeout 60s");
    wait_for_alarm(&cluster);
    assert!(!drill.has_exited());
    repair(&cluster, drill, &[block("The quota is full", 0)]);

    let unrepaired =
        cluster.run("chaos drill --yes --within 1s --patience 1s --exercise full-quota");
    assert_eq!(unrepaired.code, 4, "{}{}", unrepaired.out, unrepaired.err);
    cluster.ok("put a 1");
}

#[test]
#[ignore = "needs etcd"]
fn a_full_quota_is_raised() {
    let cluster = three_members(SMALL_QUOTA);
    let drill = start(&cluster, "full-quota");
    wait_for_alarm(&cluster);
    repair(&cluster, drill, &[block("The quota is full", 1)]);
}

#[test]
#[ignore = "needs etcd"]
fn lost_disks_are_given_back_or_replaced_with_etcdctl() {
    let cluster = three_members("--pre-vote");
    cluster.fails(1, "chaos drill --yes --exercise full-quota", "--quota-backend");
    let unrepaired =
        cluster.run("chaos drill --yes --within 1s --patience 1s --exercise lost-quorum");
    assert!(unrepaired.out.contains("not in time"), "{}{}", unrepaired.out, unrepaired.err);
    assert!(unrepaired.code == 4 && unrepaired.out.contains("no acknowledged writes"));
    let add_again = |node| block_for(node, "Add a member again", 0);

    let drill = start(&cluster, "lost-disk");
    let (lost, _) = wait_for_loss(&cluster, 1);
    repair(&cluster, drill, &[block_for(lost[0], "A disk is lost", 0), add_again(lost[0])]);

    let drill = start(&cluster, "lost-quorum");
    let (lost, survivor) = wait_for_loss(&cluster, 2);
    let back_up = block_for(survivor, "The quorum is lost", 0);
    let force = block("The quorum is lost", 1);
    repair(&cluster, drill, &[back_up, force, add_again(lost[0]), add_again(lost[1])]);
    let entries = fs::read_dir(cluster.node_directory(survivor)).unwrap().flatten();
    let logs = entries.filter(|entry| entry.path().join("member/wal").is_dir());
    assert_eq!(logs.count(), 2, "the survivor has its data and a backup");
}

#[test]
#[ignore = "needs etcd"]
fn lost_disks_are_replaced_with_kvctl() {
    let cluster = three_members("--pre-vote");
    let drill = start(&cluster, "lost-disk");
    let (lost, _) = wait_for_loss(&cluster, 1);
    repair(&cluster, drill, &[block_for(lost[0], "A disk is lost", 1)]);

    let drill = start(&cluster, "lost-quorum");
    let (_, survivor) = wait_for_loss(&cluster, 2);
    repair(&cluster, drill, &[block_for(survivor, "The quorum is lost", 2)]);
}

/// The etcdctl of these tests lists members without a quorum, but that of 3.5 does not.
#[test]
fn the_repair_of_a_lost_quorum_needs_no_quorum_and_deletes_nothing() {
    let steps = ["Find the cause", "The quorum is lost"].map(|it| runbook::blocks(PAGE, it));
    let script = steps.concat().concat();
    let (before, _) = script.split_once("--force-new-cluster").unwrap();
    let calls: Vec<_> = before.split("etcdctl ").skip(1).collect();
    assert!(calls.iter().all(|call| call.starts_with("endpoint status")), "{calls:?}");
    let page = fs::read_to_string(format!("{}/{PAGE}.md", runbook::DIRECTORY)).unwrap();
    assert!(!page.contains(" rm ") && !page.contains("~/"), "it deletes or guesses a directory");
}
