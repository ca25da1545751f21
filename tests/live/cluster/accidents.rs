//! Accidents with the supervisor and its files.

use std::fs;
use std::path::PathBuf;

use kvraft_host::process::Identity;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::file_accidents::shell;
use crate::support::{Home, TestCluster, wait_until};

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
        shell(&home, &format!("{accident} && kill -CONT {}", running[0].pid));
        wait_until(accident, || are_gone(&running));
        assert_eq!(fs::read_dir(directory(&home)).into_iter().flatten().count(), 0, "{accident}");
    }
}

#[test]
fn doctor_down_and_up_find_the_processes_of_a_deleted_cluster() {
    let home = Home::new();
    for command in ["down --purge --grace 100ms", "up -n 1"] {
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
fn down_stops_the_nodes_if_no_supervisor_can_start() {
    for name in ["cluster.toml", "supervisor.json"] {
        let cluster = TestCluster::local(1);
        let running = processes(&cluster);
        kill_supervisor(&cluster);
        fs::remove_file(directory(&cluster).join(name)).unwrap();
        let refused = cluster.fails(1, "up", "missing");
        assert!(refused.contains(name), "{refused}");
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
