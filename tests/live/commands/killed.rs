//! A command that kvctl runs ends when kvctl is killed.

use std::fs;

use kvraft_host::process::Identity;

use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster};

/// Starts a grandchild that ignores SIGTERM, and writes both pids.
const SCRIPT: &str =
    "(trap '' TERM; exec sleep 120) & echo $$ $! >pids.new; mv pids.new pids; wait";

fn assert_command_ends(home: &Home, arguments: &[&str]) {
    let arguments = [arguments, &["--", "sh", "-c", SCRIPT]].concat();
    let kvctl = home.in_directory(home.path()).spawn(&arguments);
    let file = home.path().join("pids");
    wait_until("the command does not start", || file.exists());
    let identity = |pid: &str| Identity::of(pid.parse().unwrap()).unwrap().unwrap();
    let processes =
        Vec::from_iter(fs::read_to_string(file).unwrap().split_whitespace().map(identity));
    // The guard starts right after the command.
    let guard = format!("--guard-command\0{}", owner_field(kvctl.pid().as_raw() as u32));
    wait_until("there is no guard", || command_lines().any(|line| line.contains(&guard)));
    drop(kvctl);
    wait_until("the command continues", || processes.iter().all(|it| !it.is_alive().unwrap()));
}

fn owner_field(pid: u32) -> String {
    let owner = serde_json::to_string(&Identity::of(pid).unwrap().unwrap()).unwrap();
    format!("{{\"owner\":{owner}")
}

fn command_lines() -> impl Iterator<Item = String> {
    let processes = fs::read_dir("/proc").unwrap().flatten();
    processes.filter_map(|entry| fs::read_to_string(entry.path().join("cmdline")).ok())
}

#[test]
fn with_its_temporary_cluster() {
    assert_command_ends(&Home::new(), &["cluster", "run", "-n", "1"]);
}

#[test]
fn with_its_lock() {
    assert_command_ends(&TestCluster::local(1), &["lock", "job"]);
}
