//! A rolling upgrade from the oldest etcd to the newest.

use std::fs;

use super::{newest_etcd, nodes, oldest_etcd, three_members, words};
use crate::etcd_gateway::client::HttpClient;
use crate::support::kvctl_home::{Home, wait_until};

/// Returns the number of members that the table of the status shows with etcd 3.5.
fn upgraded(home: &Home) -> usize {
    let status = home.ok(&words("cluster status"));
    let rows = status.lines().filter(|line| line.starts_with(char::is_numeric));
    rows.filter(|row| row.contains("etcd 3.5.")).count()
}

#[test]
#[ignore = "needs etcd"]
fn an_upgrade_stays_half_done_until_it_is_finished_and_then_has_no_way_back() {
    let home = three_members(&oldest_etcd(), "--pre-vote");
    let upgrade = format!("cluster upgrade --binary {}", newest_etcd());
    let half = home.json(&words(&format!("{upgrade} --stop-after 1")));
    assert_eq!(half["load"]["verdict"], "valid", "{half:#}");
    assert_eq!(half["remaining"].as_array().unwrap().len(), 2, "{half:#}");
    let node = &half["upgraded"][0]["node"];
    let report = fs::read_to_string(half["load"]["report"].as_str().unwrap()).unwrap();
    assert!(report.contains(&format!("node {node} went from etcd 3.4.")));
    assert!(home.ok(&words("cluster events")).contains(", after etcd 3.4."));
    home.ok(&words("cluster down"));
    home.ok(&words("cluster up --timeout 60s"));
    assert_eq!(upgraded(&home), 1);
    let mixed = home.run(&words("verify --duration 1s --faults none --workloads register"));
    assert!(mixed.out.contains(&format!("node {node} etcd 3.5.")), "{}{}", mixed.out, mixed.err);

    let rest = home.json(&words(&format!("{upgrade} --no-load")));
    assert_eq!(rest["upgraded"].as_array().unwrap().len(), 2, "{rest:#}");
    assert_eq!(upgraded(&home), 3);
    let first = HttpClient::at(nodes(&home)[0]["grpc"].as_str().unwrap());
    wait_until("the cluster's version stays", || first.get("/version").text.contains("\"3.5.0\""));
    let back = format!("cluster upgrade --binary {} --nodes 1 --no-load", oldest_etcd());
    let refused = home.run(&words(&back));
    assert_eq!(refused.code, 1, "{}", refused.err);
    assert!(refused.err.contains("node 1 runs again"), "{}", refused.err);
    assert_eq!(upgraded(&home), 3);

    let flags = "--drop-etcd-flag --pre-vote --etcd-flag --snapshot-count=77 --nodes 2 --no-load";
    let changed = home.json(&words(&format!("cluster upgrade {flags}")));
    let command = changed["upgraded"][0]["command"].as_str().unwrap();
    assert!(
        command.ends_with("--snapshot-count=77") && !command.contains("--pre-vote"),
        "{command}"
    );
}
