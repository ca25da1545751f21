//! A lost disk and a lost quorum, repaired with kvctl while authentication is enabled.

use std::fs;

use serde_json::{Value, json};

use super::{etcdctl, newest_etcd, node_directory, nodes, three_members, words};
use crate::support::wait::wait_until;
use crate::support::{CommandOutput, Home, decode_output};

fn as_root(home: &Home, line: &str) -> CommandOutput {
    let mut command = home.command(line);
    let output = command.env("KVRAFT_USER", "root:secret").output().unwrap();
    decode_output(output)
}

/// Runs a command as root, and checks its exit code and a part of its output.
#[track_caller]
fn check(home: &Home, line: &str, code: i32, text: &str) -> CommandOutput {
    let ended = as_root(home, line);
    let printed = format!("{}{}", ended.out, ended.err);
    assert!(ended.code == code && printed.contains(text), "{line}: {}: {printed}", ended.code);
    ended
}

fn lose_disk(home: &Home, node: u64) {
    home.ok(&["node", "stop", &node.to_string()]);
    fs::remove_dir_all(node_directory(home, node).join("etcd")).unwrap();
}

fn standings(home: &Home) -> Vec<String> {
    let list = home.json("member list");
    let members = list["members"].as_array().unwrap().iter();
    members.map(|it| format!("{} {}", it["node"], it["standing"]).replace('"', "")).collect()
}

#[test]
#[ignore = "needs etcd"]
fn a_lost_disk_and_then_a_lost_quorum_are_repaired() {
    let home = three_members(&newest_etcd(), "--bcrypt-cost=4");
    home.ok("put a kept --timeout 60s");
    assert_eq!(home.run_with("user add root", b"secret\n").code, 0);
    home.ok("user grant-role root root");
    home.ok("auth enable");
    let external = format!("--endpoints {}", nodes(&home)[0]["grpc"].as_str().unwrap());

    lose_disk(&home, 3);
    home.ok("cluster wait --timeout 60s");
    check(&home, "member add", 1, "`member remove 3`");
    let add = format!("member add --learner --peer-url http://127.0.0.1:1 {external}");
    let refused = as_root(&home, &add);
    assert!(refused.code != 0 && refused.err.contains("node3"), "{}", refused.err);
    check(&home, &format!("member remove node2 {external}"), 1, "first start or remove: node3");
    assert!(home.fails(1, "member remove 3").contains("--user"));
    assert_eq!(standings(&home), ["1 member", "2 member", "3 member"]);
    assert!(!node_directory(&home, 4).exists());

    let list = check(&home, &format!("member list {external}"), 0, "node3").out;
    let row = list.lines().find(|line| line.contains("node3")).unwrap();
    let hexadecimal = row.split_whitespace().nth(1).unwrap();
    check(&home, &format!("member remove {hexadecimal}"), 0, "node 3 removed");
    check(&home, "member add --learner", 0, "$ etcdctl member add node4 --learner");
    check(&home, "member add", 1, "`member promote 4`");
    check(&home, "member promote node4", 0, "node 4 promoted");
    // A recovery counts the voters that its survivor last reported under a leader.
    wait_until("a node does not know the promotion", || {
        let knows =
            |report: &Value| report["voters"] == json!([1, 2, 4]) && report["ready"] == true;
        nodes(&home).iter().all(|node| knows(&node["report"]))
    });

    home.ok("cluster down");
    check(&home, "cluster recover --from 1,4 --yes", 1, "nothing is lost");
    home.ok("cluster up --timeout 60s");
    lose_disk(&home, 1);
    lose_disk(&home, 2);
    check(&home, "member remove 1", 3, "cluster recover --from 4");
    check(&home, "cluster recover --from 4 --yes", 1, "cluster down");
    home.ok("cluster down");
    check(&home, "cluster recover --from 1 --yes", 1, "node 1: it has no log");
    check(&home, "cluster recover --from 4", 2, "--yes");
    let recovered = check(&home, "cluster recover --from 1,4 --yes", 0, "voters are 4, 5, 6");
    assert!(recovered.err.contains(" --force-new-cluster\n"), "{}", recovered.err);
    // A second forced start would remove the new members again.
    home.ok("node restart 4");
    let command = fs::read_to_string(node_directory(&home, 4).join("etcd-command")).unwrap();
    assert!(!command.contains("--force-new-cluster"), "{command}");
    home.ok("cluster wait --timeout 60s");
    check(&home, "get a --node 6 --timeout 60s", 0, "kept");
}

#[test]
#[ignore = "needs etcd"]
fn five_voters_take_a_member_while_one_is_down() {
    let home = Home::new();
    home.ok(&words(&format!("cluster up -n 5 --engine etcd --binary {}", newest_etcd())));
    // The cluster is so young that etcd refuses at first.
    home.ok("node stop 5");
    home.ok("member add --learner");
    assert_eq!(standings(&home).len(), 6);
}

#[test]
#[ignore = "needs etcd"]
fn a_recovery_keeps_what_a_killed_survivor_has_applied() {
    let home = three_members(&newest_etcd(), "--pre-vote");
    let survivor = home.leader();
    home.ok("put a kept --timeout 60s");
    // A snapshot makes the member write its database. Its log still lacks the last commit index.
    let file = home.path().join(".etcd.db");
    let endpoint = nodes(&home)[survivor as usize - 1]["grpc"].as_str().unwrap().to_owned();
    assert!(
        etcdctl(&endpoint).args(["snapshot", "save"]).arg(&file).output().unwrap().status.success()
    );
    let applied = home.json(&["snapshot", "inspect", file.to_str().unwrap()])["index"].take();
    home.ok("chaos kill all");
    home.ok("cluster down");
    let plan = home.ok(&format!("cluster recover --from {survivor} --dry-run"));
    assert!(plan.contains(&format!("≥ {applied} ")), "entry {applied} was applied:\n{plan}");
    home.ok(&format!("cluster recover --from {survivor} --yes --no-start"));
    home.ok("cluster up --timeout 60s");
    assert_eq!(home.ok("get a"), "kept\n");
}
