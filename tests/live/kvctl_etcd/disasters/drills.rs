//! The drills for etcd, repaired with the commands of `ops/runbooks/etcd-disasters.md`.

use std::fs;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{PlainEtcd, etcdctl, newest_etcd, node_directory, nodes, three_members, words};
use crate::kvctl_etcd::process::BackgroundCommand;
use crate::support::kvctl_home::{Home, decode_output};
use crate::support::wait::{wait_for, wait_until};

fn start(home: &Home, exercise: &str) -> BackgroundCommand {
    let line = format!("chaos drill --within 500ms -o json --exercise {exercise}");
    BackgroundCommand::start(home.command(&words(&line)))
}

fn assert_repaired(drill: BackgroundCommand) {
    let ended = drill.wait_for_exit();
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(!ended.err.contains("warning"), "{}", ended.err);
    let score: Value = serde_json::from_str(&ended.rest.concat()).unwrap();
    assert!(score["mended_seconds"].is_number() && score["verdict"] == "valid", "{score}");
}

/// Runs etcdctl until it succeeds, as the runbook says for a cluster that has just changed.
fn retry(endpoint: &str, line: &str) -> String {
    wait_for(|| {
        let ended = decode_output(etcdctl(endpoint).args(words(line)).output().unwrap());
        if ended.code == 0 { Ok(ended.out) } else { Err(format!("{line}: {}", ended.err)) }
    })
}

/// Waits until `count` nodes have lost their data. Returns them, and a survivor.
fn wait_for_loss(home: &Home, count: usize) -> (Vec<u64>, u64) {
    let is_lost = |node: &u64| !node_directory(home, *node).join("etcd").exists();
    wait_until("no disk is lost", || (1..=3).filter(is_lost).count() == count);
    let (lost, kept): (Vec<_>, Vec<_>) = (1..=3).partition(is_lost);
    (lost, kept[0])
}

fn endpoint_of(home: &Home, node: u64) -> String {
    nodes(home)[node as usize - 1]["grpc"].as_str().unwrap().to_owned()
}

fn add_again(home: &Home, endpoint: &str, node: u64) {
    let peer = nodes(home)[node as usize - 1]["peer"].as_str().unwrap().to_owned();
    let url = format!("http://0.0.0.0:{}", peer.rsplit(':').next().unwrap());
    let added = retry(endpoint, &format!("member add node{node} --learner --peer-urls={url}"));
    home.ok(&["node", "start", &node.to_string()]);
    retry(endpoint, &format!("member promote {}", added.split_whitespace().nth(1).unwrap()));
}

#[test]
#[ignore = "needs etcd"]
fn a_full_quota_is_repaired_only_by_all_three_steps() {
    let home = Home::new();
    let flag = "--etcd-flag=--quota-backend-bytes=4000000";
    home.ok(&words(&format!("cluster up -n 1 --engine etcd --binary {} {flag}", newest_etcd())));
    let endpoint = endpoint_of(&home, 1);
    let wait_for_alarm =
        || wait_until("no alarm", || retry(&endpoint, "alarm list").contains("NOSPACE"));
    let mut drill = start(&home, "full-quota");
    wait_for_alarm();
    retry(&endpoint, "alarm disarm");
    wait_for_alarm();
    assert!(!drill.has_exited());
    let status: Value = serde_json::from_str(&retry(&endpoint, "endpoint status -w json")).unwrap();
    retry(&endpoint, &format!("compact --physical {}", status[0]["Status"]["header"]["revision"]));
    retry(&endpoint, "defrag --cluster");
    retry(&endpoint, "alarm disarm");
    assert_repaired(drill);

    let unrepaired =
        home.run(&words("chaos drill --within 1s --patience 1s --exercise full-quota"));
    assert_eq!(unrepaired.code, 4, "{}{}", unrepaired.out, unrepaired.err);
    home.ok(&words("put a 1"));
}

#[test]
#[ignore = "needs etcd"]
fn lost_disks_are_given_back_or_replaced_with_etcdctl() {
    let home = three_members(&newest_etcd(), "--pre-vote");
    assert!(home.fails(1, &words("chaos drill --exercise full-quota")).contains("--quota-backend"));
    let unrepaired =
        home.run(&words("chaos drill --within 1s --patience 1s --exercise lost-quorum"));
    assert!(unrepaired.out.contains("not in time"), "{}{}", unrepaired.out, unrepaired.err);
    assert!(unrepaired.code == 4 && unrepaired.out.contains("no acknowledged writes"));

    let drill = start(&home, "lost-disk");
    let (lost, survivor) = wait_for_loss(&home, 1);
    let endpoint = endpoint_of(&home, survivor);
    let list = retry(&endpoint, "member list");
    let member = list.lines().find(|line| line.contains(&format!("node{}", lost[0]))).unwrap();
    retry(&endpoint, &format!("member remove {}", member.split(',').next().unwrap()));
    add_again(&home, &endpoint, lost[0]);
    assert_repaired(drill);

    let drill = start(&home, "lost-quorum");
    let (lost, survivor) = wait_for_loss(&home, 2);
    let endpoint = endpoint_of(&home, survivor);
    home.ok(&["node", "stop", &survivor.to_string()]);
    let command = fs::read_to_string(node_directory(&home, survivor).join("etcd-command")).unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec {} --force-new-cluster", command.trim())]);
    let mut forced = PlainEtcd::start(&mut shell, &home.path().join(".forced.log"));
    retry(&endpoint, "endpoint health");
    kill_process(Pid::from_child(&forced.0), Signal::INT).unwrap();
    forced.0.wait().unwrap();
    home.ok(&["node", "start", &survivor.to_string()]);
    lost.into_iter().for_each(|node| add_again(&home, &endpoint, node));
    assert_repaired(drill);
}
