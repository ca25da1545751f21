//! Each test triggers alerts with a real fault on a running cluster, and checks that they clear
//! after the repair. Prometheus uses windows of seconds instead of minutes here.

mod access;
mod certificates;
mod clients;
mod data;
mod disks;
mod members;
mod quorum;
mod replication;
mod rolled_back;

use crate::support::{Background, TestCluster};

/// Starts clients that put keys.
fn start_load(cluster: &TestCluster, clients: u32) -> Background {
    cluster.spawn(&format!("bench --clients {clients} --duration 10m --timeout 1s"))
}

#[test]
fn every_alert_has_a_test() {
    let alerts = include_str!("../../../ops/prometheus/alerts.yml");
    let sources = [
        include_str!("access.rs"),
        include_str!("certificates.rs"),
        include_str!("clients.rs"),
        include_str!("data.rs"),
        include_str!("disks.rs"),
        include_str!("members.rs"),
        include_str!("quorum.rs"),
        include_str!("replication.rs"),
        include_str!("rolled_back.rs"),
        include_str!("../dashboards/incidents.rs"),
    ];
    let names = alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    for name in names {
        let short = format!("\"{}\"", name.strip_prefix("Kvraft").unwrap());
        let tried = sources.iter().any(|source| source.contains(&short));
        assert!(tried, "no test makes {name} fire");
    }
}
