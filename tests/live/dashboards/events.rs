//! Bars, marks and rows that stand for events: each event shows once, and stays legible.

use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::grafana::{panel_of, shipped};
use crate::support::prometheus::Prometheus;
use crate::support::{Kind, TestCluster, wait_for, wait_until};

/// Returns the series that Grafana would get for the last two minutes, in steps of one second.
fn series(prometheus: &Prometheus, query: &Value) -> Vec<Value> {
    let query = query["expr"].as_str().unwrap().replace("$__interval", "1s");
    let query = query.replace("$__range", "2m").replace("$cluster", "default");
    let found = prometheus.query(&format!("({})[2m:1s]", query.replace("$node", ".*")));
    found.as_array().unwrap().clone()
}

/// Returns the sum of all points.
fn count(prometheus: &Prometheus, query: &Value) -> u64 {
    let series = series(prometheus, query);
    let points = series.iter().flat_map(|series| series["values"].as_array().unwrap());
    points.map(|point| point[1].as_str().unwrap().parse::<u64>().unwrap()).sum()
}

fn wait_for_steps(prometheus: &Prometheus, steps: Duration) {
    let now = || prometheus.query("time()")[0].as_f64().unwrap();
    let end = now() + steps.as_secs_f64();
    wait_until("the time stands still", || now() > end);
}

/// Waits for the count, and then for longer than any window that could repeat an event.
#[track_caller]
fn expect_counts(prometheus: &Prometheus, expected: &[(&Value, u64)]) {
    let wanted = Vec::from_iter(expected.iter().map(|(_, count)| *count));
    let counts = || Vec::from_iter(expected.iter().map(|(query, _)| count(prometheus, query)));
    wait_for(|| match counts() {
        counts if counts == wanted => Ok(()),
        counts => Err(format!("the counts are {counts:?}, and not {wanted:?}")),
    });
    wait_for_steps(prometheus, Duration::from_secs(5));
    assert_eq!(counts(), wanted);
}

fn monitored_cluster(nodes: u32) -> (TestCluster, Prometheus) {
    let cluster = TestCluster::builder(Kind::Local, nodes).steady_leader().start();
    let prometheus = Prometheus::attach(&cluster);
    // An event shows only if a step before it has its counter.
    wait_for_steps(&prometheus, Duration::from_secs(2));
    (cluster, prometheus)
}

fn annotation(name: &str) -> Value {
    let annotations = shipped("overview")["annotations"]["list"].take();
    annotations.as_array().unwrap().iter().find(|entry| entry["name"] == name).unwrap().clone()
}

#[test]
#[ignore = "needs Prometheus"]
fn each_event_is_one_bar_and_one_mark() {
    let (cluster, prometheus) = monitored_cluster(3);
    let snapshots = &panel_of("raft", "timeseries", "Snapshots")["targets"][0];
    let injections = &panel_of("chaos", "timeseries", "Injections")["targets"][0];
    for round in 1..=2 {
        cluster.ok("put k v");
        cluster.ok("snapshot now");
        cluster.ok("chaos delay 1ms");
        cluster.ok("leader transfer");
        let expected = [
            (snapshots, 3 * round),
            (injections, round),
            (&annotation("Faults"), round),
            (&annotation("Elections"), round),
        ];
        expect_counts(&prometheus, &expected);
    }
}

#[test]
#[ignore = "needs Prometheus"]
fn a_fault_gets_its_mark_although_the_next_scrapes_fail() {
    let (cluster, prometheus) = monitored_cluster(3);
    let supervisor = Pid::from_raw(cluster.status()["supervisor_pid"].as_i64().unwrap() as i32);
    for _ in 0..3 {
        cluster.ok("chaos delay 1ms");
        kill(supervisor, Signal::SIGSTOP).unwrap();
        wait_until("the scrapes succeed", || !prometheus.healthy().contains("supervisor"));
        kill(supervisor, Signal::SIGCONT).unwrap();
        wait_until("the scrapes fail", || prometheus.healthy().contains("supervisor"));
    }
    expect_counts(&prometheus, &[(&annotation("Faults"), 3)]);
}

#[test]
#[ignore = "needs Prometheus"]
fn a_fault_of_many_links_takes_one_row_and_one_of_a_node_names_it() {
    let (cluster, prometheus) = monitored_cluster(5);
    let follower = cluster.follower();
    cluster.ok("chaos delay 1ms");
    cluster.ok(&format!("chaos pause {follower}"));
    let query = &panel_of("chaos", "state-timeline", "Active faults")["targets"][1];
    wait_for(|| {
        let name = |row: &Value| format!("{} {}", row["metric"]["kind"], row["metric"]["target"]);
        let rows = Vec::from_iter(series(&prometheus, query).iter().map(name));
        let is_right = rows == [r#""delay" null"#.to_owned(), format!(r#""pause" "{follower}""#)];
        if is_right { Ok(()) } else { Err(format!("the rows are {rows:?}")) }
    });
}
