//! Files that vanish or are replaced under all running nodes at once. The storage crate's tests
//! have the variety of accidents with a log.

use std::fs;
use std::process::Command;
use std::sync::Mutex;

use kvraft_config::NodeConfig;
use kvraft_host::process::{Identity, running};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::net::TcpSocket;

use crate::support::programs::KVNODE;
use crate::support::{Background, Home, Kind, TestCluster, wait_until};

const NODE_TOML: &str = "default/nodes/1/node.toml";

/// Runs `script` in the home. Each of its commands must succeed.
pub(super) fn shell(home: &Home, script: &str) {
    let ended = home.shell(&format!("set -e; {script}"));
    assert_eq!(ended.code, 0, "{script}: {}", ended.err);
}

/// Returns a command that runs node 1 without its supervisor.
pub(super) fn kvnode(cluster: &TestCluster) -> Command {
    cluster.tool(KVNODE, &["run", "--config", &cluster.file(NODE_TOML)])
}

/// Stops the cluster, and keeps the ports of node 1 until the test program ends. Without its
/// supervisor, the node cannot move to other ports if another test has got these.
pub(super) fn stop_and_keep_ports(cluster: &TestCluster) {
    static RESERVED: Mutex<Vec<TcpSocket>> = Mutex::new(Vec::new());
    let node = NodeConfig::read(cluster.file(NODE_TOML).as_ref()).unwrap();
    cluster.ok("cluster down");
    for address in node.grpc.into_iter().chain([node.http]) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(address).unwrap();
        RESERVED.lock().unwrap().push(socket);
    }
}

/// Runs `script` in each node's directory. `$OLD` is a copy of it that lacks the write of `key`.
fn put_before_accident(cluster: &TestCluster, key: &str, script: &str) {
    shell(cluster, "rm -rf old; cp -a default/nodes old");
    cluster.ok(&["put", key, "kept"]);
    let in_node = format!("OLD=$PWD/old/${{NODE##*/}}; cd $NODE; {script}");
    // On a busy machine, a node could react before the script has ended. For etcd, its sidecar
    // reacts, which `node pause` leaves running.
    cluster.ok("node pause all");
    let watchers = kvnode_processes(cluster);
    signal_all(&watchers, Signal::SIGSTOP);
    wait_until("a kvnode is not paused", || watchers.iter().all(Identity::is_stopped));
    shell(cluster, &format!("for NODE in $PWD/default/nodes/*; do ({in_node}); done"));
    cluster.ok("node resume all");
    signal_all(&watchers, Signal::SIGCONT);
}

fn kvnode_processes(cluster: &TestCluster) -> Vec<Identity> {
    let directories = fs::read_dir(cluster.path().join("default/nodes")).unwrap();
    let configs = directories.map(|entry| entry.unwrap().path().join("node.toml"));
    let found = Vec::from_iter(configs.flat_map(|config| running("kvnode", &config).unwrap()));
    assert!(!found.is_empty());
    found
}

fn signal_all(processes: &[Identity], signal: Signal) {
    for process in processes {
        // A resumed node may have exited already.
        let _ = kill(Pid::from_raw(process.pid as i32), signal);
    }
}

fn wait_for_restarts(cluster: &TestCluster, restarts: u64) {
    wait_until("a node has not started again", || {
        let status = cluster.json("cluster status");
        status["nodes"].as_array().unwrap().iter().all(|node| node["restarts"] == restarts)
    });
    cluster.ok("cluster wait --ready");
}

fn assert_kept_after_restart(cluster: &TestCluster, keys: &[&str]) {
    cluster.ok("cluster down");
    cluster.ok("cluster up");
    for key in keys {
        assert_eq!(cluster.ok(&["get", key]), "kept\n", "{key}");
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
    let file = |name: &str| cluster.node_directory(1).join(name);
    let log = || fs::read_to_string(file("node.log")).unwrap_or_default();
    wait_until("a file is still missing", || log().matches(" back, which was").count() == 5);
    assert_eq!(fs::read_to_string(file("client.sock.set-aside-1")).unwrap(), "mine\n");
    assert_eq!(cluster.ok("get a"), "kept\n");
    wait_for_restarts(&cluster, 0);

    stop_and_keep_ports(&cluster);
    let mut node = Background::start(kvnode(&cluster));
    wait_until("the node does not start", || file("control.sock").exists());
    shell(&cluster, "mv default moved; rm moved/nodes/1/log/*.seg");
    wait_until("the node still runs", || node.has_exited());
    assert!(!cluster.path().join("default").exists());
    cluster.ok("--name moved cluster up");
    assert_eq!(cluster.ok("--name moved get a"), "kept\n");
}

#[test]
fn a_standalone_node_saves_an_emptied_directory_and_does_not_create_a_deleted_one() {
    let mut cluster = TestCluster::start(Kind::Standalone, 1);
    let host = cluster.host(1).name.clone();
    cluster.ok("put a kept");
    // The node removes its sockets when it notices the loss, which may be before `rm` gets to them.
    shell(&cluster, &format!("rm -rf {host}/*"));
    cluster.wait_for_log(1, &["has saved all its data"]);
    assert_eq!(cluster.eventually_ok("get a"), "kept\n");
    shell(&cluster, &format!("cp -a {host} copy; rm -rf {host}"));
    cluster.wait_for_log(1, &["its data is gone"]);
    assert!(!cluster.node_directory(1).exists());

    cluster.host(1).kill();
    shell(&cluster, &format!("mv copy {host}"));
    cluster.host(1).start();
    cluster.wait_for_log(1, &["while it was in use", "kvctl cluster recover --data"]);
    cluster.ok(&["cluster", "recover", "--data", &cluster.file(&host), "--yes"]);
    cluster.host(1).kill();
    cluster.host(1).start();
    assert_eq!(cluster.eventually_ok("get a"), "kept\n");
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
