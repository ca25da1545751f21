//! Alerts about crashes of nodes and of the supervisor, and about hosts that disagree.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::alerts::monitored_cluster::MonitoredCluster;
use crate::support::standalone_node::{
    CLIENT_PORT, HTTP_PORT, PEER_PORT, StandaloneNode, new_host,
};
use crate::support::wait::wait_until;

#[test]
#[ignore = "needs Prometheus"]
fn a_crash_loop_fires_alerts_until_the_node_is_started_manually() {
    let it = MonitoredCluster::of(3);
    let victim = it.follower();
    let state = || {
        let status = it.home.json("cluster status");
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
    let status = it.home.json("cluster status");
    let supervisor = status["supervisor_pid"].as_i64().unwrap() as i32;
    kill(Pid::from_raw(supervisor), Signal::SIGKILL).unwrap();
    it.wait_for_alerts(&["SupervisorDown"]);
    // The next command starts a new supervisor.
    it.ok("cluster status");
    it.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn hosts_of_two_clusters_that_list_each_other_fire_an_alert() {
    let it = MonitoredCluster::of(1);
    let hosts = [new_host(), new_host()];
    let start = |host: &str, peers: &[String]| {
        let peers: Vec<_> = peers.iter().map(|peer| format!("{peer}:{PEER_PORT}")).collect();
        StandaloneNode::start(&it.home, host, &["--peers", &peers.join(",")])
    };
    for host in &hosts {
        let _alone = start(host, std::slice::from_ref(host));
        let put = ["put", "k", "v", "--endpoints", &format!("{host}:{CLIENT_PORT}")];
        wait_until("no cluster", || it.home.command(&put).output().unwrap().status.success());
    }
    let [_first, second] = hosts.each_ref().map(|host| start(host, &hosts));
    let targets = serde_json::json!([{
        "targets": [format!("{}:{HTTP_PORT}", hosts[0])],
        "labels": { "cluster": "hosts", "node": "1" },
    }]);
    let file = it.home.path().join("default/ops/prometheus/targets/nodes.json");
    std::fs::write(file, targets.to_string()).unwrap();
    it.wait_for_alerts(&["HostsDisagree"]);
    // The runbook's steps: the second host gives up its history, and joins the first.
    drop(second);
    let data = it.home.path().join(&hosts[1]);
    std::fs::rename(data.join("log"), data.join("former-log-1")).unwrap();
    std::fs::remove_file(it.home.path().join(format!("{}.cluster", hosts[1]))).unwrap();
    let _second = start(&hosts[1], &hosts);
    let disagreements = "max(kvraft_host_disagreements{cluster=\"hosts\"})";
    wait_until("the alert does not clear", || {
        it.prometheus.query(disagreements)[0]["value"][1] == "0"
            && !it.prometheus.firing().contains("KvraftHostsDisagree")
    });
}
