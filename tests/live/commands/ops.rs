//! `kvctl ops`: a real Prometheus that monitors a running cluster.

use std::fs;

use serde_json::Value;

use crate::support::background::kill_process;
use crate::support::http::HttpClient;
use crate::support::programs::write_executable;
use crate::support::prometheus::Prometheus;
use crate::support::{Home, TestCluster, wait_until};

pub(super) const FAKE_GRAFANA: &str = include_str!("../../scripts/monitor/fake_grafana.pl");

fn sidecar(home: &Home) -> Value {
    let status = home.json("ops status");
    assert_eq!(status["side_cars"].as_array().unwrap().len(), 1, "{status}");
    status["side_cars"][0].clone()
}

fn pid(process: &Value) -> i64 {
    process["pid"].as_i64().unwrap()
}

/// Returns true if a process is alive. Zombies are still listed in `/proc`, but do not count.
fn is_alive(pid: i64) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

fn is_back(home: &Home, old: i64) -> bool {
    let it = sidecar(home);
    it["state"] == "running" && pid(&it) != old
}

/// Paths need escaping: Prometheus reads them as patterns, and Grafana's files have comments and
/// variables.
#[test]
#[ignore = "needs Prometheus"]
fn a_directory_of_any_name_is_monitored() {
    let directory = tempfile::Builder::new().prefix("it's [a] *\"b\" #1;").tempdir().unwrap();
    let home = Home::within(directory);
    home.ok("cluster up -n 1");
    let program = home.path().join("grafana-server");
    write_executable(&program, FAKE_GRAFANA);
    home.ok(&["ops", "up", "--grafana", program.to_str().unwrap()]);
    let prometheus = Prometheus::of_cluster(&home);
    let rules = prometheus.get("/api/v1/rules");
    assert!(rules["groups"].as_array().unwrap().len() > 5, "{rules}");
    wait_until("the node and the supervisor are up", || prometheus.healthy().len() == 2);
    let status = home.json("ops status");
    assert_eq!(status["problems"], Value::Array(Vec::new()), "{status}");
    let process = status["side_cars"][0]["pid"].clone();
    home.ok("cluster down");
    assert!(!is_alive(process.as_i64().unwrap()));
}

#[test]
#[ignore = "needs Prometheus"]
fn sidecars_start_and_stop_with_the_cluster() {
    let cluster = TestCluster::local(1);
    cluster.ok("ops up --no-grafana");
    // Prometheus is restarted after a crash. It keeps its port, unless another test has taken it.
    let restart = |count| {
        let before = sidecar(&cluster);
        kill_process(&before["pid"]);
        wait_until("it does not come back", || is_back(&cluster, pid(&before)));
        let after = sidecar(&cluster);
        assert_eq!(after["restarts"], count);
        (after["address"] == before["address"]).then_some(after)
    };
    let second = (1..=3).find_map(restart).expect("it never keeps its port");
    // A new supervisor adopts it.
    kill_process(&cluster.status()["supervisor_pid"]);
    wait_until("it is not adopted", || sidecar(&cluster)["state"] == "running");
    assert_eq!(pid(&sidecar(&cluster)), pid(&second));
    // It stops and starts with the cluster.
    cluster.ok("cluster down");
    assert!(!is_alive(pid(&second)));
    cluster.ok("cluster up");
    wait_until("it does not come with the cluster", || is_back(&cluster, pid(&second)));
    // It keeps its data.
    let prometheus = Prometheus::of_cluster(&cluster);
    assert!(prometheus.query("count_over_time(kvraft_term[1h])").is_array());
    let third = sidecar(&cluster);
    cluster.ok("ops down");
    assert!(!is_alive(pid(&third)));
    assert_eq!(cluster.json("ops status")["side_cars"], Value::Array(Vec::new()));
}

#[test]
#[ignore = "needs Prometheus"]
fn other_sites_cannot_query_prometheus() {
    let cluster = TestCluster::local(1);
    let client = HttpClient::at(&Prometheus::attach(&cluster).address);
    let response = client.with_header("Origin", "http://x.example").get("/api/v1/targets");
    assert_eq!(response.status, 200, "{response:?}");
    assert_eq!(response.headers.get("access-control-allow-origin"), None);
}
