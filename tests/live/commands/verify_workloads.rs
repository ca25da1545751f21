//! Transactions, leases, locks and watches under faults, through etcd's API on a running cluster.

use serde_json::Value;

use crate::support::{Kind, TestCluster, wait_until};

/// Starts a cluster that keeps very short logs, so that a node that misses a few seconds needs a
/// snapshot.
fn cluster_with_short_logs() -> TestCluster {
    TestCluster::builder(Kind::Local, 3)
        .setting("storage.snapshot_log_bytes = 65536")
        .setting("storage.keep_entries = 10")
        .start()
}

fn find_item<'j>(json: &'j Value, list: &str, name: &str, is: &str) -> &'j Value {
    let found = json[list].as_array().unwrap().iter().find(|it| it[name] == is);
    found.unwrap_or_else(|| panic!("no {is} in {list}: {json:#}"))
}

fn state(status: &Value, node: u64) -> &Value {
    status["nodes"].as_array().unwrap().iter().find(|it| it["node"] == node).unwrap()
}

#[test]
#[ignore = "slow"]
fn transactions_leases_locks_and_watches_hold_under_faults() {
    let cluster = cluster_with_short_logs();
    let json = cluster.json(
        "verify --duration 12s --seed 5 --workloads register,txn,lease,lock,lock-service,watch \
         --faults partition,isolate,kill,pause,delay",
    );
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
    let history = std::fs::read_to_string(json["history"]["path"].as_str().unwrap()).unwrap();
    let is_granted = |line: &str| line.contains(r#""response":{"lock":{"key":"verify/"#);
    assert!(history.lines().any(is_granted), "no client got a lock from the service: {json:#}");
    // Checking the history file separately gives the same result.
    let again = cluster.json(&["check", json["history"]["path"].as_str().unwrap()]);
    assert_eq!(again["verdict"], "valid");
    assert_eq!(again["operations"], json["operations"]);
}

#[test]
#[ignore = "slow"]
fn a_follower_installs_a_snapshot_while_watches_go_on() {
    let cluster = cluster_with_short_logs();
    let status = || cluster.json("cluster status");
    let leader = cluster.leader();
    let behind = cluster.follower();
    let index =
        |node: u64, name: &str| state(&status(), node)["report"][name].as_u64().unwrap_or_default();
    let options = "--duration 5m --faults none --workloads register,lock-service,watch -o json";
    let verify = cluster.spawn(&format!("verify {options}"));
    let began = index(leader, "revision");
    wait_until("clients are at work", || index(leader, "revision") > began + 10);
    let large = "x".repeat(20 << 10);
    let mut tries = 0;
    while index(behind, "snapshots_installed") == 0 {
        assert!(tries < 20, "the follower never receives a snapshot");
        tries += 1;
        cluster.ok(&format!("chaos pause {behind} --for 60s"));
        // The data in the follower's socket buffers may let it catch up; the loop then repeats.
        let last = index(leader, "last_index");
        wait_until("the log is compacted past it, or is kept for a snapshot under way", || {
            cluster.ok(&["put", "large", &large]);
            let status = status();
            let peers = state(&status, leader)["report"]["peers"].as_array().unwrap();
            let is_sent = |peer: &Value| peer["node"] == behind && peer["state"] == "snapshot";
            let is_past = |node| index(node, "first_index") > last;
            peers.iter().any(is_sent) || (1..=3).all(|node| node == behind || is_past(node))
        });
        let last = index(leader, "last_index");
        cluster.ok("chaos heal");
        wait_until("it has caught up", || index(behind, "applied_index") >= last);
    }
    let ended = verify.interrupt();
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
    let json: Value = serde_json::from_str(&ended.out).unwrap();
    let number = |name: &str| json["casualties"][name].as_u64().unwrap();
    assert!(number("snapshots_installed") > 0, "{json:#}");
    assert_eq!(find_item(&json, "expectations", "name", "watches")["held"], "yes", "{json:#}");
}
