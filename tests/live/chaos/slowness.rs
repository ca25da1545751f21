//! Links and disks that are slower than the default timeouts allow for.

use serde_json::Value;

use super::support::scrape;
use crate::support::Home;
use crate::support::standalone_node::{
    CLIENT_PORT, HTTP_PORT, PEER_PORT, StandaloneNode, new_host,
};
use crate::support::wait::{wait_for, wait_until};

const ROUND_TRIP: &str = r#"kvraft_election_latency_seconds{part="round_trip"}"#;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn cluster(options: &str) -> Home {
    let home = Home::with_default_timings();
    home.ok(&format!("cluster up {options}"));
    home
}

/// Injects a fault, and returns its warning.
fn inject(home: &Home, fault: &str) -> Value {
    home.json(&format!("chaos {fault}"))["warning"].take()
}

fn status(home: &Home) -> Value {
    home.json("cluster status")
}

fn wait_for_event(home: &Home, detail: &str) {
    wait_for(|| {
        let events = home.ok("cluster events");
        let is_wanted = |line: &str| line.contains("timeouts-changed") && line.contains(detail);
        events.lines().any(is_wanted).then_some(()).ok_or(events.clone())
    });
}

/// Returns the value of a series in the metrics of a node.
fn metric(address: &str, series: &str) -> f64 {
    let text = scrape(address.parse().unwrap());
    let value = text.lines().find_map(|line| line.strip_prefix(series));
    value.unwrap().trim().parse().unwrap()
}

#[test]
fn slow_links_elect_a_leader_and_every_report_names_the_round_trip() {
    let home = cluster("-n 3");
    assert_eq!(inject(&home, "delay 200ms"), Value::Null);
    home.ok("node kill all");
    home.ok("put k v --timeout 60s");

    wait_for_event(&home, "because a round trip takes");
    let note = home.run("cluster status").err;
    assert!(note.contains("the election timeout of node"), "{note}");
    let grown = status(&home)["grown_timeouts"][0].take();
    assert!(grown["round_trip_millis"].as_u64() >= Some(400), "{grown}");
    assert!(grown["min_millis"].as_u64() >= Some(800), "{grown}");
    let node = status(&home)["nodes"][0].take();
    let address = node["http"].as_str().unwrap();
    wait_until("the metrics show the round trip", || {
        metric(address, ROUND_TRIP) >= 0.4
            && metric(address, r#"kvraft_election_timeout_seconds{value="current"}"#) >= 0.8
    });
    wait_until("the node's log names the round trip", || {
        let log = std::fs::read_to_string(node["log"].as_str().unwrap()).unwrap();
        log.contains("because a round trip takes")
    });

    home.ok("chaos heal");
    wait_for_event(&home, "as configured again");
}

#[test]
fn slow_disks_replace_a_dead_leader() {
    let home = cluster("-n 3");
    assert_eq!(inject(&home, "disk slow all 400ms"), Value::Null);
    home.ok("chaos kill leader");
    home.ok("put k v --timeout 60s");
    wait_for_event(&home, "disk writes");
}

/// A round trip takes longer than the client's first attempt.
#[test]
#[ignore = "slow"]
fn a_default_client_is_served_while_the_status_says_so() {
    let home = cluster("-n 3");
    inject(&home, "delay 800ms");
    home.ok("put k v --timeout 60s");
    wait_until("the status says ready, and requests succeed", || {
        let succeeds = |line| home.run(line).code == 0;
        status(&home)["health"] == "ready" && succeeds("put k w") && succeeds("get k")
    });
}

#[test]
fn a_fault_beyond_the_limit_of_the_timeouts_gives_a_warning() {
    let home = cluster("-n 3");
    assert_eq!(inject(&home, "disk slow minority 60s"), Value::Null);
    home.ok("chaos heal");
    assert_eq!(inject(&home, "delay 2s"), Value::Null);
    let warning = inject(&home, "disk slow all 1s").to_string();
    assert!(warning.contains("takes about 6.0s") && warning.contains("only 4.8s"), "{warning}");
}

#[test]
#[ignore = "slow"]
fn fixed_timeouts_last_until_they_are_turned_off() {
    let home = cluster("-n 3 --timeouts fixed");
    let refusal = home.fails(1, "cluster up --timeouts adaptive");
    assert!(refusal.contains("is running with fixed timeouts"), "{refusal}");
    home.ok("cluster down");
    home.ok("cluster up");
    let warning = inject(&home, "delay 200ms").to_string();
    assert!(warning.contains("unable to elect a leader"), "{warning}");
    home.ok("node kill all");
    assert_ne!(home.run("put k v --timeout 3s").code, 0);
    assert_eq!(status(&home)["grown_timeouts"], Value::Array(Vec::new()));

    home.ok("cluster down");
    home.ok("cluster up --timeouts adaptive");
    assert_eq!(inject(&home, "delay 200ms"), Value::Null);

    let refusal = home.fails(2, "cluster up --name b --consensus bft --timeouts fixed");
    assert!(refusal.contains("does not apply to bft"), "{refusal}");
}

#[test]
fn a_standalone_node_measures_its_links_unless_its_timeouts_are_fixed() {
    let home = Home::new();
    let [fixed, first, second] = [(); 3].map(|()| new_host());
    let hosts = [&fixed, &first, &second];
    let peers = hosts.map(|host| format!("{host}:{PEER_PORT}")).join(",");
    let _nodes = [
        StandaloneNode::start(&home, &fixed, &["--peers", &peers, "--timeouts", "fixed"]),
        StandaloneNode::start(&home, &first, &["--peers", &peers]),
        StandaloneNode::start(&home, &second, &["--peers", &peers]),
    ];
    for host in hosts {
        let put = format!("put k v --endpoints {host}:{CLIENT_PORT}");
        wait_until("each node accepts a write", || home.run(&words(&put)).code == 0);
    }

    let round_trip = |host: &str| metric(&format!("{host}:{HTTP_PORT}"), ROUND_TRIP);
    wait_until("the other nodes have measured a round trip", || {
        round_trip(&first) > 0.0 && round_trip(&second) > 0.0
    });
    assert_eq!(round_trip(&fixed), 0.0);
}
