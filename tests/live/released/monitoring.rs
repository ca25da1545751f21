//! The metrics, routes and log filters that the manual of the latest release shows.

use std::fs;

use crate::released::{LATEST_RELEASE, fixture};
use crate::support::http::HttpClient;
use crate::support::wait::wait_until;
use crate::support::{Kind, TestCluster};

/// Another test compares the manual with what nodes and the supervisor serve.
#[test]
fn every_released_metric_keeps_its_type_and_labels() {
    let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/metrics.md");
    let manual = fs::read_to_string(manual).unwrap();
    let released = fixture(LATEST_RELEASE, "metrics.txt");
    assert!(released.lines().count() > 100);
    let gone = Vec::from_iter(released.lines().filter(|row| !manual.contains(row)));
    assert!(gone.is_empty(), "{gone:#?}");
}

#[test]
fn every_released_route_answers() {
    let cluster = TestCluster::local(1);
    let status = cluster.status();
    let node = cluster.address(1, "http");
    let etcd = cluster.address(1, "grpc");
    let routes: [(&str, &[&str]); 3] = [
        (&node, &["/health", "/ready", "/metrics"]),
        (&etcd, &["/health", "/livez", "/readyz", "/metrics", "/version"]),
        (status["http_address"].as_str().unwrap(), &["/metrics"]),
    ];
    for (address, paths) in routes {
        for path in paths {
            let response = HttpClient::at(address).get(path);
            assert_eq!(response.status, 200, "{address}{path}: {}", response.body);
        }
    }
}

#[test]
fn the_released_log_filters_select_their_modules() {
    let filter = "error,kvraft::node::sender=debug,kvraft::supervisor=trace";
    let cluster = TestCluster::builder(Kind::Local, 3).variable("KVRAFT_LOG", filter).start();
    let has_both = || {
        let logs = cluster.ok("cluster logs");
        logs.contains(" INFO connected ") && logs.contains("node-started")
    };
    wait_until("a selected line is missing", has_both);
    assert!(!cluster.ok("cluster logs").contains("became leader"));
}
