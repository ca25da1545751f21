//! Accidents with the supervisor, its files and its programs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use kvraft::supervisor::process::Identity;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster, decode_output};

fn directory(home: &Home) -> PathBuf {
    home.path().join("default")
}

/// Returns the supervisor and then the nodes.
fn processes(home: &Home) -> Vec<Identity> {
    let status = home.json("status");
    let nodes = status["nodes"].as_array().unwrap().iter().map(|node| &node["pid"]);
    let pids = [&status["supervisor_pid"]].into_iter().chain(nodes).filter_map(Value::as_u64);
    pids.map(|pid| Identity::of(pid as u32).unwrap().unwrap()).collect()
}

fn are_gone(processes: &[Identity]) -> bool {
    processes.iter().all(|process| !process.is_alive().unwrap())
}

/// Suspends the processes, so that they cannot notice an accident themselves.
fn suspend(processes: &[Identity]) {
    for process in processes {
        kill(Pid::from_raw(process.pid as i32), Signal::SIGSTOP).unwrap();
        wait_until("a process still runs", || process.is_stopped());
    }
}

fn kill_supervisor(home: &Home) {
    let supervisor = &processes(home)[..1];
    kill(Pid::from_raw(supervisor[0].pid as i32), Signal::SIGKILL).unwrap();
    wait_until("the supervisor still runs", || are_gone(supervisor));
}

#[test]
#[ignore = "slow"]
fn a_cluster_ends_when_its_directory_is_gone() {
    let home = Home::new();
    for accident in ["rm -r default", "rm -r default/*", "mv default moved"] {
        home.ok("up -n 1");
        home.ok("node pause 1");
        let running = processes(&home);
        suspend(&running[..1]);
        let script = format!("{accident} && kill -CONT {}", running[0].pid);
        let done = Command::new("sh").args(["-c", &script]).current_dir(home.path()).status();
        assert!(done.unwrap().success());
        wait_until(accident, || are_gone(&running));
        assert_eq!(fs::read_dir(directory(&home)).into_iter().flatten().count(), 0, "{accident}");
    }
}

#[test]
fn doctor_down_and_up_find_the_processes_of_a_deleted_cluster() {
    let home = Home::new();
    for command in [&["down", "--purge", "--grace", "100ms"][..], &["up", "-n", "1"]] {
        home.ok("up -n 1");
        let running = processes(&home);
        suspend(&running);
        fs::remove_dir_all(directory(&home)).unwrap();
        let report = home.run("doctor").out;
        assert!(report.contains("kvctl --name default cluster down"), "{report}");
        home.ok(command);
        assert!(are_gone(&running), "{command:?}");
    }
    home.ok("put k v");
}

#[test]
fn the_supervisor_restores_its_files_while_it_runs_and_when_it_ends() {
    let cluster = TestCluster::local(1);
    cluster.ok("put k v");
    let running = processes(&cluster);
    let files = ["cluster.toml", "members.toml", "supervisor.json", "events.jsonl"];
    let files = files.map(|name| directory(&cluster).join(name));
    let socket = directory(&cluster).join("supervisor.sock");
    let settings = fs::read(&files[0]).unwrap();
    files.iter().chain([&socket]).for_each(|file| fs::remove_file(file).unwrap());
    // This must not create a second cluster in the directory of the first.
    cluster.ok("up");
    wait_until("a file is still missing", || files.iter().all(|file| file.exists()));
    assert_eq!(processes(&cluster), running);
    assert!(cluster.ok("cluster events").contains("file-restored"));

    cluster.ok("node stop 1");
    let node_settings = directory(&cluster).join("nodes/1/node.toml");
    fs::remove_file(&node_settings).unwrap();
    wait_until("a stopped node's settings are missing", || node_settings.exists());

    files.iter().for_each(|file| fs::remove_file(file).unwrap());
    cluster.ok("down");
    assert_eq!(fs::read(&files[0]).unwrap(), settings);
    assert!(fs::read_to_string(&files[3]).unwrap().contains("supervisor-started"));
    cluster.ok("up");
    assert_eq!(cluster.ok("get k"), "v\n");
}

/// A new authority would lock the restarted node out.
#[test]
fn the_certificates_and_the_supervisors_log_come_back() {
    let home = Home::new();
    home.ok("up -n 1 --transport tcp --tls");
    let path = |name: &str| directory(&home).join(name);
    let authority = fs::read(path("tls/root/ca.crt")).unwrap();
    fs::remove_dir_all(path("tls")).unwrap();
    home.ok("node restart 1");
    assert_eq!(fs::read(path("tls/root/ca.crt")).unwrap(), authority);

    fs::remove_dir_all(path("tls/root")).unwrap();
    fs::remove_file(path("supervisor.log")).unwrap();
    wait_until("kvctl has no certificate", || home.run("put k v").code == 0);
    let log = || fs::read_to_string(path("supervisor.log")).unwrap_or_default();
    wait_until("the supervisor logs into a deleted file", || log().contains("written again"));
}

#[test]
fn down_stops_the_nodes_if_no_supervisor_can_start() {
    for name in ["cluster.toml", "supervisor.json"] {
        let cluster = TestCluster::local(1);
        let running = processes(&cluster);
        kill_supervisor(&cluster);
        fs::remove_file(directory(&cluster).join(name)).unwrap();
        let refused = cluster.fails(1, "up");
        assert!(refused.contains(name) && refused.contains("missing"), "{refused}");
        assert!(cluster.ok("down").contains("node 1 stopped"));
        assert!(are_gone(&running), "{name}");
    }
}

#[test]
fn a_put_replaces_a_dead_supervisor_and_no_fault_outlives_down() {
    let cluster = TestCluster::local(1);
    cluster.ok("chaos kill 1 --for 1s");
    kill_supervisor(&cluster);
    cluster.ok("put k v --timeout 60s");

    cluster.ok("chaos kill 1");
    kill_supervisor(&cluster);
    cluster.ok("down");
    cluster.ok("up");
    assert_eq!(cluster.ok("get k"), "v\n");
}

#[test]
fn a_cluster_keeps_working_while_a_build_has_removed_its_programs() {
    let home = Home::new();
    let built = Path::new(env!("CARGO_BIN_EXE_kvctl")).parent().unwrap();
    let programs = home.path().join(".programs");
    fs::create_dir(&programs).unwrap();
    // A child of this process could inherit a copy that is open for writing, and block its start.
    let copy =
        Command::new("cp").args(["kvsupd", "kvnode"]).arg(&programs).current_dir(built).status();
    assert!(copy.unwrap().success());
    let up = home.command("up -n 1").env("KVRAFT_BIN_DIR", &programs).output();
    let up = decode_output(up.unwrap());
    assert_eq!(up.code, 0, "{}", up.err);
    fs::remove_dir_all(&programs).unwrap();

    home.ok("chaos pause 1 --for 100ms");
    home.ok("node restart 1");
    home.ok("member add");
    home.ok("put k v");
}
