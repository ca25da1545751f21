//! Alerts about crashes of nodes and of the supervisor, and about hosts that disagree.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::alert;
use crate::support::background::kill_process;
use crate::support::cluster::hosts::Host;
use crate::support::prometheus::Prometheus;
use crate::support::{TestCluster, wait_until};

#[test]
#[ignore = "needs Prometheus"]
fn a_crash_loop_fires_alerts_until_the_node_is_started_manually() {
    let cluster = TestCluster::local(3);
    let prometheus = Prometheus::attach(&cluster);
    let victim = cluster.follower();
    wait_until("it is not given up", || {
        let state = &cluster.json("cluster status")["nodes"][victim as usize - 1];
        if let Some(pid) = state["pid"].as_i64() {
            let _ = kill(Pid::from_raw(pid as i32), Signal::SIGKILL);
        }
        state["state"] == "crash-looping"
    });
    prometheus.wait_for_alerts(&[alert::DiesOften, alert::CrashLooping]);
    cluster.ok(&format!("node start {victim}"));
    prometheus.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_dead_supervisor_fires_an_alert() {
    let cluster = TestCluster::local(1);
    let prometheus = Prometheus::attach(&cluster);
    kill_process(&cluster.status()["supervisor_pid"]);
    prometheus.wait_for_alerts(&[alert::SupervisorDown]);
    // The next command starts a new supervisor.
    cluster.ok("cluster status");
    prometheus.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn hosts_of_two_clusters_that_list_each_other_fire_an_alert() {
    let cluster = TestCluster::local(1);
    let prometheus = Prometheus::attach(&cluster);
    let mut hosts = Host::standalone(&cluster, 2, "", "");
    for host in &mut hosts {
        let both = std::mem::replace(&mut host.peers, host.peer.clone());
        host.start();
        cluster.eventually_ok(&["put", "k", "v", "--endpoints", &host.client]);
        host.kill();
        host.peers = both;
    }
    hosts.iter_mut().for_each(Host::start);
    let targets = serde_json::json!([{
        "targets": [hosts[0].http],
        "labels": { "cluster": "hosts", "node": "1" },
    }]);
    let file = cluster.path().join("default/ops/prometheus/targets/nodes.json");
    std::fs::write(file, targets.to_string()).unwrap();
    prometheus.wait_for_alerts(&[alert::HostsDisagree]);
    // The runbook's steps: the second host gives up its history, and joins the first.
    let second = &mut hosts[1];
    second.kill();
    std::fs::rename(second.data.join("log"), second.data.join("former-log-1")).unwrap();
    std::fs::remove_file(cluster.file(&format!("{}.cluster", second.name))).unwrap();
    second.start();
    let disagreements = "max(kvraft_host_disagreements{cluster=\"hosts\"})";
    wait_until("the alert does not clear", || {
        prometheus.query(disagreements)[0]["value"][1] == "0"
            && !prometheus.firing().contains("KvraftHostsDisagree")
    });
}
