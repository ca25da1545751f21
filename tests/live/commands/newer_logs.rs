//! Commands that choose a log compare it with every other log on this machine.

use std::fs;
use std::path::PathBuf;

use serde_json::json;

use crate::support::{Home, Kind, TestCluster};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn node_directory(home: &Home, node: u64) -> PathBuf {
    home.path().join(format!("default/nodes/{node}"))
}

/// Stops node 3, after which the others acknowledge that `k` is `acknowledged`.
fn leave_node_3_behind(home: &Home) {
    home.ok("put k old --timeout 60s");
    home.ok("get k --node 3 --timeout 60s");
    home.ok("node stop 3");
    home.ok("cluster wait --timeout 60s");
    home.ok("put k acknowledged --timeout 60s");
    // A member of etcd records a commit with its next entry.
    home.ok("put later entry --timeout 60s");
    home.ok("get k --node 1 --timeout 60s");
}

fn value_after_start(home: &Home) -> String {
    home.ok("cluster up --timeout 60s");
    home.ok("get k --timeout 60s")
}

/// `log` is the directory of a node's log.
fn recover_only_with_the_newest_log(home: &Home, log: &str) {
    leave_node_3_behind(home);
    home.ok("cluster down");
    for options in ["--dry-run", "--yes"] {
        let refused = home.run(&format!("cluster recover --from 3 {options}"));
        assert_eq!(refused.code, 1, "{}{}", refused.out, refused.err);
        assert_eq!(refused.out.matches("intact, and NEWER").count(), 2, "{}", refused.out);
        assert!(refused.out.contains("missing: none"), "{}", refused.out);
        assert!(refused.err.contains("instead: kvctl cluster up"), "{}", refused.err);
    }
    fs::remove_dir_all(node_directory(home, 2).join(log)).unwrap();
    assert!(home.fails(1, "cluster recover --from 3 --yes").contains("node 1 (intact)"));
    let plan = home.json("cluster recover --from 3 --force --dry-run");
    assert_eq!((&plan["missing"], &plan["acknowledged_may_be_lost"]), (&json!([2]), &json!(true)));
    home.ok("cluster recover --from 1 --yes --no-start");
    assert_eq!(value_after_start(home), "acknowledged\n");
}

#[test]
fn a_recovery_gives_up_no_newer_log() {
    recover_only_with_the_newest_log(&TestCluster::local(3), "log");
}

#[test]
#[ignore = "needs etcd"]
fn a_recovery_of_etcd_gives_up_no_newer_log() {
    recover_only_with_the_newest_log(&TestCluster::start(Kind::Etcd, 3), "etcd");
}

#[test]
#[ignore = "slow"]
fn a_newer_log_counts_even_if_it_is_damaged_and_only_force_gives_it_up() {
    let cluster = TestCluster::local(3);
    leave_node_3_behind(&cluster);
    cluster.ok("cluster down");
    let data = node_directory(&cluster, 3).display().to_string();
    let refusal = cluster.fails(1, &["cluster", "recover", "--data", &data, "--yes"]);
    assert!(refusal.contains("node 1 (intact)"), "{refusal}");

    fs::remove_dir_all(node_directory(&cluster, 2)).unwrap();
    for file in fs::read_dir(node_directory(&cluster, 1).join("log")).unwrap() {
        let path = file.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(3).position(|it| it == b"old") {
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }
    for from in ["3", "1,3"] {
        let refusal = cluster.fails(1, &["cluster", "recover", "--from", from, "--yes"]);
        assert!(refusal.contains("node 1 (damaged)"), "{refusal}");
    }
    let forced = cluster.run("cluster recover --from 3 --yes --force");
    assert!(forced.code == 0 && forced.err.contains("newer log"), "{}", forced.err);
    assert_eq!(value_after_start(&cluster), "old\n");
}

#[test]
#[ignore = "slow"]
fn a_stale_backup_comes_from_a_stopped_node_with_a_newer_log() {
    let cluster = TestCluster::local(3);
    leave_node_3_behind(&cluster);
    cluster.ok("node stop 1,2");
    cluster.ok("node start 3");
    let file = cluster.path().join("stale.snap").display().to_string();
    cluster.ok(&["snapshot", "save", &file, "--stale"]);
    cluster.ok(&["snapshot", "restore", &file, "--name", "new", "-n", "1"]);
    assert_eq!(cluster.ok("get k --name new"), "acknowledged\n");
}
