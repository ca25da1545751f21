//! Commands for the survivors of a local cluster.

use crate::support::{Home, TestCluster};

/// Saves node 1 of a cluster without a quorum, and checks the backup by restoring it.
fn check_backup(home: &Home, name: &str, engine: &[&str]) {
    let file = home.path().join(format!("{name}.snap")).display().to_string();
    assert_eq!(home.json(&["snapshot", "save", &file, "--stale"])["possibly_behind"], true);
    home.ok(&[&["snapshot", "restore", &file, "--name", name, "-n", "1"], engine].concat());
    assert_eq!(home.ok(&["get", "k", "--name", name]), "v\n");
}

fn lose_quorum(home: &Home) {
    let file = home.path().join("confirmed.snap").display().to_string();
    home.ok("put k v");
    assert_eq!(home.json(&["snapshot", "save", &file, "--node", "1"])["possibly_behind"], false);
    home.ok("node stop 2,3");
    let save = ["snapshot", "save", &file, "--force", "--node", "1", "--timeout", "1s"];
    assert!(home.fails(3, &save).contains("add --stale"));
}

#[test]
fn a_survivor_gives_a_backup_only_on_request() {
    let cluster = TestCluster::local(3);
    lose_quorum(&cluster);
    check_backup(&cluster, "running", &[]);
    cluster.fails(2, "snapshot save old.snap --stale --keep 1");
}

/// The node has no snapshot, and applies nothing without a leader.
#[test]
fn the_backup_of_a_restarted_survivor_contains_its_log() {
    let cluster = TestCluster::local(3);
    cluster.ok("put k v");
    cluster.ok("get k --node 1");
    cluster.ok("node stop 1,2,3");
    cluster.ok("node start 1");
    check_backup(&cluster, "restarted", &[]);
}

#[test]
#[ignore = "needs etcd"]
fn a_survivor_of_etcd_gives_a_backup() {
    let (home, etcd) = (Home::new(), std::env::var("ETCD").unwrap_or("etcd".into()));
    let engine = ["--engine", "etcd", "--binary", &etcd];
    home.ok(&[&["cluster", "up", "-n", "3"], &engine[..]].concat());
    lose_quorum(&home);
    check_backup(&home, "restored", &engine);
}

#[test]
fn the_directory_of_one_node_is_not_recovered_beside_its_running_cluster() {
    let cluster = TestCluster::local(3);
    cluster.ok("node stop 1");
    let data = cluster.path().join("default/nodes/1").display().to_string();
    let refusal = cluster.fails(1, &["cluster", "recover", "--data", &data, "--yes"]);
    assert!(refusal.contains("the quorum is not lost"), "{refusal}");
}
