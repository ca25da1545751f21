//! Files that vanish or are replaced under all running nodes at once. The storage crate's tests
//! have the variety of accidents with a log.

use std::fs;
use std::process::Command;

use crate::support::standalone_node::{CLIENT_PORT, PEER_PORT, StandaloneNode, new_host};
use crate::support::wait::wait_until;
use crate::support::{Home, Kind, TestCluster};

pub(super) fn shell(home: &Home, script: &str) {
    let status = Command::new("sh").args(["-ec", script]).current_dir(home.path()).status();
    assert!(status.unwrap().success(), "{script}");
}

/// Runs `script` in each node's directory. `$OLD` is a copy of it that lacks the write of `key`.
fn put_before_accident(home: &Home, key: &str, script: &str) {
    shell(home, "rm -rf old; cp -a default/nodes old");
    home.ok(&["put", key, "kept"]);
    let in_node = format!("OLD=$PWD/old/${{NODE##*/}}; cd $NODE; {script}");
    // On a busy machine, a node could react before the script has ended.
    home.ok("node pause all");
    shell(home, &format!("for NODE in $PWD/default/nodes/*; do ({in_node}); done"));
    home.ok("node resume all");
}

fn wait_for_restarts(home: &Home, restarts: u64) {
    wait_until("a node has not started again", || {
        let status = home.json("cluster status");
        status["nodes"].as_array().unwrap().iter().all(|node| node["restarts"] == restarts)
    });
    home.ok("cluster wait --ready");
}

fn assert_kept_after_restart(home: &Home, keys: &[&str]) {
    home.ok("cluster down");
    home.ok("cluster up");
    for key in keys {
        assert_eq!(home.ok(&["get", key]), "kept\n", "{key}");
    }
}

#[test]
fn nodes_save_a_deleted_log_while_they_run_and_a_replaced_directory_at_their_stop() {
    let cluster = TestCluster::local(3);
    put_before_accident(&cluster, "a", "rm log/*.seg node.stderr");
    wait_for_restarts(&cluster, 1);
    let events = cluster.ok("cluster events");
    assert!(events.contains(".seg was deleted or moved while the node ran"), "{events}");
    put_before_accident(&cluster, "b", "cd ..; rm -r $NODE; mv $OLD $NODE");
    assert_kept_after_restart(&cluster, &["a", "b"]);
    assert!(cluster.path().join("default/nodes/1/log.set-aside-1").is_dir());
}

#[test]
fn a_sync_tool_disturbs_no_log() {
    let cluster = TestCluster::local(1);
    cluster.ok("snapshot now");
    put_before_accident(&cluster, "a", "touch . * log/*; cp log/*.seg log/conflict.seg");
    wait_until("the node has not checked its files", || {
        cluster.ok("cluster logs").contains("is now")
    });
    wait_for_restarts(&cluster, 0);
    // The node's own write may have hidden the first `touch`.
    shell(&cluster, "touch default/nodes/1/log/*");
    assert_kept_after_restart(&cluster, &["a"]);
    shell(&cluster, "cd default/nodes/1/log; test *set-aside* = conflict.unused.set-aside-1");
}

#[test]
fn a_move_to_another_file_system_is_reported_unless_the_cluster_was_down() {
    const WARNING: &str = "after the copy began may be missing";
    let cluster = TestCluster::local(1);
    // Such a move is a copy, and then a deletion.
    shell(&cluster, "cp -a default early || test -d early/nodes/1/log");
    cluster.ok("cluster down");
    shell(&cluster, "cp -a default late; rm -r default");
    for (name, is_reported) in [("--name=early", true), ("--name=late", false)] {
        assert_eq!(cluster.run(&[name, "cluster", "up"]).err.contains(WARNING), is_reported);
        assert_eq!(cluster.ok(&[name, "cluster", "events"]).contains(WARNING), is_reported);
        assert!(!cluster.run(&[name, "cluster", "up"]).err.contains(WARNING));
        cluster.ok(&[name, "cluster", "down"]);
    }
}

#[test]
#[ignore = "slow"]
fn byzantine_nodes_save_an_overwritten_log_and_their_keys() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    put_before_accident(&cluster, "a", "rm -r $NODE");
    assert_kept_after_restart(&cluster, &["a"]);
    // The nodes have read the first entries from the disk, and have written the later ones.
    put_before_accident(&cluster, "b", "truncate -s 0 log/*.seg");
    assert_kept_after_restart(&cluster, &["a", "b"]);
}

#[test]
#[ignore = "slow"]
fn a_node_puts_small_files_back_and_ends_when_its_cluster_moves() {
    let cluster = TestCluster::local(1);
    put_before_accident(&cluster, "a", "rm *.sock lock node.log; echo mine > client.sock");
    let file = |name: &str| cluster.path().join("default/nodes/1").join(name);
    let log = || fs::read_to_string(file("node.log")).unwrap_or_default();
    wait_until("a file is still missing", || log().matches(" back, which was").count() == 5);
    assert_eq!(fs::read_to_string(file("client.sock.set-aside-1")).unwrap(), "mine\n");
    assert_eq!(cluster.ok("get a"), "kept\n");
    wait_for_restarts(&cluster, 0);

    cluster.ok("cluster down");
    let mut node = Command::new(env!("CARGO_BIN_EXE_kvnode"));
    let mut node = node.args(["run", "--config"]).arg(file("node.toml")).spawn().unwrap();
    wait_until("the node does not start", || file("control.sock").exists());
    shell(&cluster, "mv default moved; rm moved/nodes/1/log/*.seg");
    wait_until("the node still runs", || node.try_wait().unwrap().is_some());
    assert!(!cluster.path().join("default").exists());
    cluster.ok("--name moved cluster up");
    assert_eq!(cluster.ok("--name moved get a"), "kept\n");
}

#[test]
fn a_standalone_node_saves_an_emptied_directory_and_does_not_create_a_deleted_one() {
    let home = Home::new();
    let address = new_host();
    let host = format!("{address}:{PEER_PORT}");
    let endpoint = format!("{address}:{CLIENT_PORT}");
    let node = StandaloneNode::start(&home, &host, &["--peers", &host]);
    let run = |words: &[&str]| home.run(&[&["--endpoints", &endpoint], words].concat());
    let log = || fs::read_to_string(home.path().join(format!("{host}.stderr"))).unwrap();
    wait_until("the node does not serve", || run(&["put", "a", "kept"]).code == 0);
    shell(&home, &format!("rm -r {host}/*"));
    wait_until("the node has not saved its data", || log().contains("has saved all its data"));
    wait_until("the write is lost", || run(&["get", "a"]).out == "kept\n");
    shell(&home, &format!("cp -a {host} copy; rm -r {host}"));
    wait_until("the node does not end", || log().contains("its data is gone"));
    assert!(!home.path().join(&host).exists());

    drop(node);
    shell(&home, &format!("mv copy {host}"));
    let _node = StandaloneNode::start(&home, &host, &["--peers", &host]);
    wait_until("the copy is not reported", || log().contains("this data was copied"));
}

#[test]
#[ignore = "needs etcd"]
fn members_of_etcd_save_deleted_files_and_stay_down_after_an_overwritten_log() {
    let cluster = TestCluster::start(Kind::Etcd, 3);
    put_before_accident(&cluster, "a", "rm etcd/member/wal/*.wal");
    wait_for_restarts(&cluster, 1);
    put_before_accident(&cluster, "b", "rm -r $NODE");
    assert_kept_after_restart(&cluster, &["a", "b"]);
    put_before_accident(&cluster, "c", "truncate -s 0 etcd/member/wal/*.wal");
    wait_until("a member starts with its overwritten log", || {
        cluster.ok("cluster events").contains("cannot start: ")
    });
}
