//! Conditions on real machines: linked, moved, copied and mounted directories, fixed and occupied
//! ports, and a paused supervisor.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::support::{Home, TestCluster, decode_output};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

fn supervisor(home: &Home, name: &str) -> Pid {
    let status = home.json(&["--name", name, "cluster", "status"]);
    Pid::from_raw(status["supervisor_pid"].as_i64().unwrap() as i32)
}

fn pids(home: &Home, name: &str) -> Vec<Value> {
    let status = home.json(&["--name", name, "cluster", "status"]);
    status["nodes"].as_array().unwrap().iter().map(|node| node["pid"].clone()).collect()
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success());
}

#[test]
#[ignore = "slow"]
fn a_cluster_starts_after_it_was_renamed_and_a_copy_runs_beside_it() {
    let home = Home::new();
    home.ok("--name a cluster up -n 3");
    home.ok("--name a put k both");
    home.ok("--name a cluster down");
    std::fs::rename(home.path().join("a"), home.path().join("b")).unwrap();
    home.ok("--name b cluster up");
    assert_eq!(home.ok("--name b get k"), "both\n");
    assert_eq!(home.json("--name b cluster status")["name"], "b");
    // The files of a running cluster's copy refer to the processes of the original.
    copy(&home.path().join("b"), &home.path().join("c"));
    let original = pids(&home, "b");
    home.ok("--name c cluster up");
    assert!(pids(&home, "c").iter().all(|pid| !original.contains(pid)));
    home.ok(&["--name", "c", "put", "k", "the copy's"]);
    home.ok(&["--name", "b", "put", "k", "the original's"]);
    assert_eq!(home.ok("--name c get k"), "the copy's\n");
    // A new node and the existing ones must be able to reach each other.
    home.ok("--name c member add");
    home.ok("--name c cluster down --purge");
    assert_eq!(pids(&home, "b"), original);
    assert_eq!(home.ok("--name b get k"), "the original's\n");
}

#[test]
#[ignore = "slow"]
fn over_tcp_a_cluster_can_be_renamed_and_a_copy_is_refused() {
    let home = Home::new();
    home.ok("--name a cluster up -n 3 --transport tcp");
    home.ok("--name a put k v");
    home.ok("--name a cluster down");
    std::fs::rename(home.path().join("a"), home.path().join("b")).unwrap();
    home.ok("--name b cluster up");
    assert_eq!(home.ok("--name b get k"), "v\n");
    copy(&home.path().join("b"), &home.path().join("c"));
    let stderr = home.fails(1, "--name c cluster up");
    assert!(stderr.contains("this is a copy") && stderr.contains("snapshot restore"), "{stderr}");
}

/// A suggested command must name its cluster, or a user who copies it would act on another one.
#[test]
fn suggested_commands_name_their_cluster() {
    let home = Home::new();
    home.ok("--name a cluster up -n 1");
    home.ok("--name a cluster down");
    std::fs::rename(home.path().join("a"), home.path().join("b")).unwrap();
    let stderr = home.fails(2, "--name b cluster up -n 3");
    assert!(stderr.contains("kvctl cluster down --purge --name b"), "{stderr}");
    home.ok("--name b cluster up");
    let stderr = home.fails(2, "--name b cluster up --console-port 1");
    assert!(stderr.contains("kvctl cluster down --name b"), "{stderr}");
    home.ok("--name b chaos clock stop 1");
    let stderr = home.run("--name b cluster status").err;
    assert!(stderr.contains("kvctl --name b chaos status"), "{stderr}");
}

#[test]
fn a_symlink_to_a_home_reaches_the_same_clusters() {
    let home = Home::new();
    home.ok("cluster up -n 3");
    let before = pids(&home, "default");
    let elsewhere = tempfile::tempdir().unwrap();
    let link = elsewhere.path().join("link");
    std::os::unix::fs::symlink(home.path(), &link).unwrap();
    let through = |arguments: &[&str]| {
        let ended =
            decode_output(home.command(arguments).env("KVRAFT_HOME", &link).output().unwrap());
        assert_eq!(ended.code, 0, "{arguments:?}: {}{}", ended.out, ended.err);
        ended.out
    };
    // The next supervisor is started through the link, and adopts the nodes.
    kill(supervisor(&home, "default"), Signal::SIGKILL).unwrap();
    through(&["put", "k", "v"]);
    through(&["cluster", "status"]);
    assert_eq!(pids(&home, "default"), before);
    through(&["node", "restart", "1"]);
    through(&["cluster", "wait"]);
    through(&["cluster", "down"]);
    through(&["cluster", "up"]);
    assert_eq!(home.ok("get k"), "v\n");
}

#[test]
fn a_paused_supervisor_is_reported_and_down_does_not_wait_for_it() {
    let cluster = TestCluster::local(1);
    let pid = supervisor(&cluster, "default");
    kill(pid, Signal::SIGSTOP).unwrap();
    for command in [&["cluster", "status"][..], &["node", "stop", "1"], &["cluster", "events"]] {
        let began = Instant::now();
        let stderr = cluster.fails(3, command);
        assert!(stderr.contains(&format!("process {pid} is stopped (SIGSTOP)")), "{stderr}");
        assert!(stderr.contains(&format!("kill -CONT {pid}")), "{stderr}");
        assert!(began.elapsed() < Duration::from_secs(60), "{:?}", began.elapsed());
    }
    let down = cluster.run("cluster down");
    assert!(down.code == 0 && down.out.contains("node 1 stopped"), "{}{}", down.out, down.err);
    assert!(down.err.contains("a new one takes over"), "{}", down.err);
}

#[test]
fn a_snapshot_is_restored_into_an_empty_directory_and_purged_from_a_volume() {
    let cluster = TestCluster::local(1);
    cluster.ok("put k v");
    let file = cluster.path().join("k.snap");
    let file = file.to_str().unwrap();
    cluster.ok(&["snapshot", "save", file]);
    let volume = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(volume.path(), cluster.path().join("volume")).unwrap();
    let restore = ["--name", "volume", "snapshot", "restore", file, "-n", "1"];
    cluster.ok(&restore);
    assert_eq!(cluster.ok("--name volume get k"), "v\n");
    let stderr = cluster.fails(1, &restore);
    assert!(stderr.contains("a cluster already exists") && stderr.contains("--purge"), "{stderr}");
    let down = cluster.ok("--name volume cluster down --purge");
    assert!(down.contains("volume was emptied but kept"), "{down}");
    assert_eq!(std::fs::read_dir(volume.path()).unwrap().count(), 0);
    cluster.ok(&restore);
    cluster.ok("--name volume cluster down --purge");
}

#[test]
fn a_failed_start_reports_its_reason_with_backtraces_enabled() {
    let cluster = TestCluster::local(3);
    cluster.ok("cluster down");
    let file = cluster.path().join("default/cluster.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, text.replace("nodes = 3", "nodes = 5")).unwrap();
    let mut up = cluster.command("cluster up");
    let up = decode_output(up.env("RUST_BACKTRACE", "1").output().unwrap());
    assert!(up.code == 1 && up.err.contains("kvctl member add"), "{}", up.err);
    assert!(!up.err.contains("backtrace"), "{}", up.err);
}

#[test]
fn ports_are_chosen_for_a_new_cluster_and_for_one_that_is_down() {
    let home = Home::new();
    // Find consecutive free ports.
    let first = (20_000..30_000).step_by(7).find(|first| {
        let listen = |port| TcpListener::bind(("127.0.0.1", port));
        (*first..first + 4).map(listen).collect::<Result<Vec<_>, _>>().is_ok()
    });
    let first: u16 = first.unwrap();
    let port = first.to_string();
    home.ok(&["cluster", "up", "-n", "3", "--client-port", &port]);
    let endpoints: String = (first..first + 3).map(|at| format!("127.0.0.1:{at}\n")).collect();
    assert_eq!(home.ok("env -o name"), endpoints);
    for command in ["up", "status"] {
        let stdout = home.ok(&["cluster", command]);
        assert!(stdout.contains(&format!("etcd clients {first}, {}", first + 1)), "{stdout}");
    }
    let next = (first + 1).to_string();
    let stderr = home.fails(2, &["cluster", "up", "--client-port", &next]);
    assert!(stderr.contains("`kvctl cluster down --name default`"), "{stderr}");
    home.ok("cluster down");
    home.ok(&["cluster", "up", "--client-port", &next]);
    assert!(home.ok("env -o name").starts_with(&format!("127.0.0.1:{next}\n")));
    // Another process takes the port while the node is down.
    home.ok("node stop 1");
    let _listener = TcpListener::bind(("127.0.0.1", first + 1)).unwrap();
    let stderr = home.fails(1, "node start 1");
    assert!(stderr.contains(&next), "{stderr}");
    home.ok("cluster down");
    let stderr = home.fails(1, "cluster up");
    assert!(
        stderr.contains(&format!("port {next} was chosen for etcd's API of node 1")),
        "{stderr}"
    );
    assert!(stderr.contains(&format!("process {}", std::process::id())), "{stderr}");
    // That process is not a leftover of the cluster.
    assert_eq!(home.json("cluster down --purge")["purged"], true);
}

#[test]
fn another_cluster_at_the_ports_of_a_stopped_node_is_never_used() {
    let home = Home::new();
    home.ok("cluster up -n 3 --transport tcp");
    let status = home.json("cluster status");
    let port = |key: &str| status["nodes"][0][key].as_str().unwrap().rsplit(':').next().unwrap();
    let up = ["--name", "other", "cluster", "up", "-n", "1", "--transport", "tcp"];
    let ports = ["--native-port", port("client"), "--client-port", port("grpc")];
    home.ok("node stop 1");
    home.ok(&[&up[..], &ports].concat());
    // One command for each API, and one that opens a stream.
    home.ok("put k v");
    home.ok("lease grant 1h");
    home.ok("lock l -- true");
    home.fails(3, "get k --stale --node 1 --timeout 500ms");
    home.ok("cluster down");
    for command in [["put", "k", "v"], ["lease", "grant", "1h"]] {
        let stderr = home.fails(1, &[&command[..], &["--timeout", "2s"]].concat());
        assert!(stderr.contains("`default` is not running"), "{stderr}");
    }
    assert_eq!(home.json("--name other put k v")["revision"], 2);
    assert_eq!(home.ok("--name other lease list -o name"), "");
}

/// The path is also too long for a socket address.
#[test]
fn a_home_may_have_a_long_name_with_accents() {
    let long = format!("{}e\u{301}", "a directory ".repeat(15));
    let directory = tempfile::Builder::new().prefix(&long).tempdir().unwrap();
    let home = Home::within(directory);
    home.ok("cluster up -n 3");
    home.ok("put k v");
    home.ok("node restart 2");
    assert_eq!(home.ok("get k"), "v\n");
    home.ok("cluster down");
}
