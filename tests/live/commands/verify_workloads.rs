//! Transactions, leases, locks and watches under faults, through etcd's API on a running cluster.

use std::process::Stdio;

use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster, decode_output};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

/// Starts a cluster that keeps very short logs, so that a node that misses a few seconds needs a
/// snapshot.
fn cluster_with_short_logs() -> Home {
    let home = Home::new();
    home.up_with(3, &["snapshot_log_bytes = 65536", "keep_entries = 10"]);
    home
}

fn find_item<'j>(json: &'j Value, list: &str, name: &str, is: &str) -> &'j Value {
    let found = json[list].as_array().unwrap().iter().find(|it| it[name] == is);
    found.unwrap_or_else(|| panic!("no {is} in {list}: {json:#}"))
}

fn state(status: &Value, node: u64) -> &Value {
    status["nodes"].as_array().unwrap().iter().find(|it| it["node"] == node).unwrap()
}

#[test]
fn transactions_leases_locks_and_watches_hold_under_faults() {
    let home = cluster_with_short_logs();
    let json = home.json(&[
        "verify",
        "--duration",
        "12s",
        "--seed",
        "5",
        "--workloads",
        "register,txn,lease,lock,lock-service,watch",
        "--faults",
        "partition,isolate,kill,pause,delay",
    ]);
    assert_eq!(json["verdict"], "valid", "{json:#}");
    for f in ["write", "txn", "lease", "lock", "watch"] {
        let done = find_item(&json, "operations", "f", f)["ok"].as_u64().unwrap();
        assert!(done > 0, "{f}");
    }
    for name in ["leases", "watches", "recovery", "final reads"] {
        assert_eq!(find_item(&json, "expectations", "name", name)["held"], "yes", "{json:#}");
    }
    let number = |name: &str| json["watches"][name].as_u64().unwrap();
    assert!(number("watches") >= 6 && number("events") > 100, "{json:#}");
    assert!(json["casualties"]["node_starts"].as_u64().unwrap() > 0, "{json:#}");
    // Clients acquired locks from the lock service, with fencing tokens.
    let history = std::fs::read_to_string(json["history"]["path"].as_str().unwrap()).unwrap();
    let lines = history.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let got = lines.filter(|line| {
        let is_service = line["key"].as_str().is_some_and(|key| key.starts_with("lock-service/"));
        is_service && line["f"] == "lock" && line["type"] == "ok" && line["rev"].is_u64()
    });
    assert!(got.count() > 0, "{json:#}");
    // Checking the history file separately gives the same result.
    let again = home.json(&["check", json["history"]["path"].as_str().unwrap()]);
    assert_eq!(again["verdict"], "valid");
    assert_eq!(again["operations"], json["operations"]);
}

#[test]
#[ignore = "slow"]
fn a_follower_installs_a_snapshot_while_watches_go_on() {
    let home = cluster_with_short_logs();
    let status = || home.json("cluster status");
    let leader = status()["leader"].as_u64().unwrap();
    let behind = if leader == 1 { 2 } else { 1 };
    let index =
        |node: u64, name: &str| state(&status(), node)["report"][name].as_u64().unwrap_or_default();
    let mut verify = home.command(&[
        "verify",
        "--duration",
        "5m",
        "--faults",
        "none",
        "--workloads",
        "register,lock-service,watch",
        "-o",
        "json",
    ]);
    let verify = verify.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let began = index(leader, "revision");
    wait_until("clients are at work", || index(leader, "revision") > began + 10);
    let (large, node) = ("x".repeat(20 << 10), behind.to_string());
    let mut tries = 0;
    while index(behind, "snapshots_installed") == 0 {
        assert!(tries < 20, "the follower never receives a snapshot");
        tries += 1;
        home.ok(&["chaos", "pause", &node, "--for", "60s"]);
        // The data in the follower's socket buffers may let it catch up; the loop then repeats.
        let last = index(leader, "last_index");
        wait_until("the log is compacted past it, or is kept for a snapshot under way", || {
            home.ok(&["put", "large", &large]);
            let status = status();
            let peers = state(&status, leader)["report"]["peers"].as_array().unwrap();
            let is_sent = |peer: &Value| peer["node"] == behind && peer["state"] == "snapshot";
            let is_past = |node| index(node, "first_index") > last;
            peers.iter().any(is_sent) || (1..=3).all(|node| node == behind || is_past(node))
        });
        let last = index(leader, "last_index");
        home.ok("chaos heal");
        wait_until("it has caught up", || index(behind, "applied_index") >= last);
    }
    kill(Pid::from_raw(verify.id() as i32), Signal::SIGINT).unwrap();
    let ended = decode_output(verify.wait_with_output().unwrap());
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
    let json: Value = serde_json::from_str(&ended.out).unwrap();
    let number = |name: &str| json["casualties"][name].as_u64().unwrap();
    assert!(number("snapshots_installed") > 0, "{json:#}");
    assert_eq!(find_item(&json, "expectations", "name", "watches")["held"], "yes", "{json:#}");
}

#[test]
fn the_watch_workload_alone_is_refused() {
    let cluster = TestCluster::local(1);
    let message = cluster.fails(2, "verify --workloads watch");
    assert!(message.contains("add another workload"), "{message}");
}
