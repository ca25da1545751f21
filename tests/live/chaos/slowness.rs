//! Links that are slower than the default timeouts allow for.

use serde_json::Value;

use crate::support::http::metric;
use crate::support::{Kind, TestCluster, wait_for, wait_until};

const ROUND_TRIP: &str = r#"kvraft_election_latency_seconds{part="round_trip"}"#;

fn wait_for_event(cluster: &TestCluster, detail: &str) {
    wait_for(|| {
        let events = cluster.ok("cluster events");
        let is_wanted = |line: &str| line.contains("timeouts-changed") && line.contains(detail);
        events.lines().any(is_wanted).then_some(()).ok_or(events.clone())
    });
}

#[test]
fn slow_links_elect_a_leader_and_every_report_names_the_round_trip() {
    let cluster = TestCluster::builder(Kind::Local, 3).default_timings().start();
    assert_eq!(cluster.json("chaos delay 200ms")["warning"], Value::Null);
    cluster.ok("node kill all");
    cluster.ok("put k v --timeout 60s");

    wait_for_event(&cluster, "because a round trip takes");
    let note = cluster.run("cluster status").err;
    assert!(note.contains("the election timeout of node"), "{note}");
    let grown = cluster.status()["grown_timeouts"][0].take();
    assert!(grown["round_trip_millis"].as_u64() >= Some(400), "{grown}");
    assert!(grown["min_millis"].as_u64() >= Some(800), "{grown}");
    let address = &cluster.address(1, "http");
    wait_until("the metrics show the round trip", || {
        metric(address, ROUND_TRIP) >= 0.4
            && metric(address, r#"kvraft_election_timeout_seconds{value="current"}"#) >= 0.8
    });
    cluster.wait_for_log(1, &["because a round trip takes"]);

    cluster.ok("chaos heal");
    wait_for_event(&cluster, "as configured again");
}

#[test]
fn a_standalone_node_measures_its_links_unless_its_timeouts_are_fixed() {
    let mut cluster = TestCluster::builder(Kind::Standalone, 3).without_starting();
    cluster.host(1).options = "--timeouts fixed".to_owned();
    cluster.start_missing_nodes();
    for node in 1..=3 {
        cluster.at(node).eventually_ok("put k v");
    }

    let mut round_trip = |node| metric(&cluster.host(node).http, ROUND_TRIP);
    wait_until("a node has measured no round trip", || round_trip(2) > 0.0 && round_trip(3) > 0.0);
    assert_eq!(round_trip(1), 0.0);
}
