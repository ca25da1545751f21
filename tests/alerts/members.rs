//! Alerts about crashes of nodes and of the supervisor.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::alerts::monitored_cluster::MonitoredCluster;
use crate::kvctl_home::wait_until;

#[test]
#[ignore = "needs Prometheus"]
fn a_crash_loop_fires_alerts_until_the_node_is_started_manually() {
    let it = MonitoredCluster::of(3);
    let victim = it.follower();
    let state = || {
        let status = it.home.json(&["cluster", "status"]);
        status["nodes"][victim as usize - 1].clone()
    };
    wait_until("it is not given up", || {
        let state = state();
        if let Some(pid) = state["pid"].as_i64() {
            let _ = kill(Pid::from_raw(pid as i32), Signal::SIGKILL);
        }
        state["state"] == "crash-looping"
    });
    it.wait_for_alerts(&["DiesOften", "CrashLooping"]);
    it.ok(&format!("node start {victim}"));
    it.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_dead_supervisor_fires_an_alert() {
    let it = MonitoredCluster::of(1);
    let status = it.home.json(&["cluster", "status"]);
    let supervisor = status["supervisor_pid"].as_i64().unwrap() as i32;
    kill(Pid::from_raw(supervisor), Signal::SIGKILL).unwrap();
    it.wait_for_alerts(&["SupervisorDown"]);
    // The next command starts a new supervisor.
    it.ok("cluster status");
    it.wait_until_clear();
}
