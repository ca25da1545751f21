//! A test that is killed leaves nothing behind.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::json;

use crate::support::TestCluster;
use crate::support::wait::wait_until;

const IS_CHILD: &str = "KVRAFT_TEST_IS_CHILD";
const READY: &str = "the cluster runs: ";

#[test]
fn a_killed_test_leaves_no_cluster() {
    if std::env::var_os(IS_CHILD).is_some() {
        let cluster = TestCluster::local(1);
        let status = cluster.json("cluster status");
        let pids = [&status["supervisor_pid"], &status["nodes"][0]["pid"]];
        eprintln!("{READY}{}", json!([cluster.path(), pids]));
        std::io::stdin().read_line(&mut String::new()).unwrap();
        return;
    }
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["a_killed_test_leaves_no_cluster", "--nocapture"])
        .env(IS_CHILD, "1")
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let found = lines.find_map(|line| line.unwrap().strip_prefix(READY).map(str::to_owned));
    let (home, pids): (PathBuf, [u32; 2]) = serde_json::from_str(&found.unwrap()).unwrap();
    // A process that has ended but was not reaped has an empty command line.
    let runs = |pid| std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|it| !it.is_empty());
    assert!(pids.into_iter().all(runs));

    killpg(Pid::from_raw(child.id() as i32), Signal::SIGKILL).unwrap();
    child.wait().unwrap();
    wait_until("the cluster is left behind", || !pids.into_iter().any(runs) && !home.exists());
}
