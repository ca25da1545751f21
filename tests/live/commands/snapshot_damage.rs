//! Snapshot files of real nodes that are damaged, cut short or deleted.

use std::fs;
use std::path::PathBuf;

use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster};

/// Starts a cluster of two, in which a snapshot soon replaces the beginning of node 2's log. The
/// first segment of node 1 was created before the settings changed.
fn with_short_log() -> Home {
    let home = Home::new();
    home.up_with(1, &["keep_entries = 0", "segment_bytes = 4194304"]);
    home.ok("member add");
    home
}

fn snapshot_of(home: &Home, node: &str) -> PathBuf {
    let log = fs::read_dir(home.path().join(format!("default/nodes/{node}/log"))).unwrap();
    let files = log.map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|it| it == "snap")).max().unwrap()
}

/// Replaces the snapshot of `node` with another file, in which one bit differs.
fn flip_bit(home: &Home, node: &str) {
    let (path, copy) = (snapshot_of(home, node), home.path().join("flipped"));
    let mut bytes = fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&copy, bytes).unwrap();
    fs::rename(copy, path).unwrap();
}

/// Fills more than a segment, and waits until a snapshot of `node` has replaced it.
fn compact(home: &Home, node: &str) {
    let line = format!("{{\"key\":\"large\",\"value\":\"{}\"}}\n", "v".repeat(500_000));
    for _ in 0..10 {
        assert_eq!(home.run_with("import -", line.as_bytes()).code, 0);
    }
    wait_until("the log is not compacted", || {
        home.ok("put small v");
        home.ok(&["snapshot", "now", "--node", node]);
        home.json(&["log", "inspect", node])["first_index"].as_u64() > Some(1)
    });
}

/// Waits until the log of `node` says that it has replaced its snapshot, and verifies its files.
fn assert_replaced(home: &Home, node: &str, how: &str) {
    let logs =
        |level| home.ok(&["cluster", "logs", "--node", node, "--level", level, "-n", "1000"]);
    let replaced = format!("replaced the damaged snapshot {how}");
    wait_until(&replaced, || logs("info").contains(&replaced));
    assert!(logs("warn").contains(".snap is "), "{}", logs("warn"));
    home.ok(&["log", "verify", node]);
}

#[test]
fn a_follower_catches_up_although_the_leaders_snapshot_was_damaged() {
    let home = with_short_log();
    home.ok("member remove 1");
    home.ok("member add --learner");
    home.ok("node stop 3");
    compact(&home, "2");
    flip_bit(&home, "2");
    home.ok("node start 3");
    home.ok("cluster wait --ready");
    wait_until("node 3 lacks the data", || {
        home.run("get large --stale --node 3").out.len() >= 500_000
    });
    assert_replaced(&home, "2", "with a new one");
}

#[test]
fn a_sole_node_replaces_its_snapshot_while_it_runs_and_at_its_start() {
    let cluster = TestCluster::local(1);
    cluster.ok("put k v");
    cluster.ok("snapshot now");
    fs::remove_file(snapshot_of(&cluster, "1")).unwrap();
    assert_replaced(&cluster, "1", "with a new one");

    flip_bit(&cluster, "1");
    let backup = cluster.path().join("backup.snap");
    cluster.ok(&["snapshot", "save", backup.to_str().unwrap()]);
    assert_eq!(cluster.json(&["snapshot", "inspect", backup.to_str().unwrap()])["keys"], 1);

    cluster.ok("cluster down");
    flip_bit(&cluster, "1");
    let verified = cluster.run("log verify 1");
    assert!(verified.code == 4 && verified.out.contains("a snapshot cannot be read"));
    cluster.ok("cluster up");
    assert_replaced(&cluster, "1", "by replaying the log");
    assert_eq!(cluster.ok("get k").trim(), "v");
}

#[test]
fn a_stopped_node_gets_its_state_from_a_peer_without_a_snapshot() {
    let home = with_short_log();
    compact(&home, "2");
    home.ok("cluster down");
    fs::write(snapshot_of(&home, "2"), "").unwrap();
    home.ok("cluster up");
    assert_replaced(&home, "2", "with data from other members");
    assert!(home.ok("get large --node 2").len() >= 500_000);
}
