//! Snapshot files of real nodes that are damaged, cut short or deleted.

use std::fs;
use std::path::PathBuf;

use crate::support::{Kind, TestCluster, wait_until};

/// Starts a cluster of two, in which a snapshot soon replaces the beginning of node 2's log. The
/// first segment of node 1 was created before the settings changed.
fn with_short_log() -> TestCluster {
    let cluster = TestCluster::builder(Kind::Local, 1)
        .setting("storage.keep_entries = 0")
        .setting("storage.segment_bytes = 4194304")
        .start();
    cluster.ok("member add");
    cluster
}

fn snapshot_of(cluster: &TestCluster, node: u64) -> PathBuf {
    let log = fs::read_dir(cluster.node_directory(node).join("log")).unwrap();
    let files = log.map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|it| it == "snap")).max().unwrap()
}

/// Replaces the snapshot of `node` with another file, in which one bit differs.
fn flip_bit(cluster: &TestCluster, node: u64) {
    let path = snapshot_of(cluster, node);
    let copy = cluster.file("flipped");
    let mut bytes = fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&copy, bytes).unwrap();
    fs::rename(copy, path).unwrap();
}

/// Fills more than a segment, and waits until a snapshot of `node` has replaced it.
fn compact(cluster: &TestCluster, node: u64) {
    let line = format!("{{\"key\":\"large\",\"value\":\"{}\"}}\n", "v".repeat(500_000));
    for _ in 0..10 {
        assert_eq!(cluster.run_with("import -", line.as_bytes()).code, 0);
    }
    wait_until("the log is not compacted", || {
        cluster.ok("put small v");
        cluster.ok(&format!("snapshot now --node {node}"));
        cluster.json(&format!("log inspect {node}"))["first_index"].as_u64() > Some(1)
    });
}

/// Waits until the log of `node` says that it has replaced its snapshot, and verifies its files.
fn assert_replaced(cluster: &TestCluster, node: u64, how: &str) {
    let logs = |level| cluster.ok(&format!("cluster logs --node {node} --level {level} -n 1000"));
    let replaced = format!("replaced the damaged snapshot {how}");
    wait_until(&replaced, || logs("info").contains(&replaced));
    assert!(logs("warn").contains(".snap is "), "{}", logs("warn"));
    cluster.ok(&format!("log verify {node}"));
}

#[test]
fn a_follower_catches_up_although_the_leaders_snapshot_was_damaged() {
    let cluster = with_short_log();
    cluster.ok("member remove 1");
    cluster.ok("member add --learner");
    cluster.ok("node stop 3");
    compact(&cluster, 2);
    flip_bit(&cluster, 2);
    cluster.ok("node start 3");
    cluster.ok("cluster wait --ready");
    wait_until("node 3 lacks the data", || {
        cluster.run("get large --stale --node 3").out.len() >= 500_000
    });
    assert_replaced(&cluster, 2, "with a new one");
}

#[test]
fn a_sole_node_replaces_its_snapshot_while_it_runs_and_at_its_start() {
    let cluster = TestCluster::local(1);
    cluster.ok("put k v");
    cluster.ok("snapshot now");
    fs::remove_file(snapshot_of(&cluster, 1)).unwrap();
    assert_replaced(&cluster, 1, "with a new one");

    flip_bit(&cluster, 1);
    let backup = cluster.file("backup.snap");
    cluster.ok(&["snapshot", "save", &backup]);
    assert_eq!(cluster.json(&["snapshot", "inspect", &backup])["keys"], 1);

    cluster.ok("cluster down");
    flip_bit(&cluster, 1);
    let verified = cluster.run("log verify 1");
    assert!(verified.code == 4 && verified.out.contains("a snapshot cannot be read"));
    cluster.ok("cluster up");
    assert_replaced(&cluster, 1, "by replaying the log");
    assert_eq!(cluster.ok("get k").trim(), "v");
}

#[test]
fn a_stopped_node_gets_its_state_from_a_peer_without_a_snapshot() {
    let cluster = with_short_log();
    compact(&cluster, 2);
    cluster.ok("cluster down");
    fs::write(snapshot_of(&cluster, 2), "").unwrap();
    cluster.ok("cluster up");
    assert_replaced(&cluster, 2, "with data from other members");
    assert!(cluster.ok("get large --node 2").len() >= 500_000);
}
